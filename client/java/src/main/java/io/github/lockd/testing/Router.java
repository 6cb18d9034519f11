package io.github.lockd.testing;

import io.github.lockd.LockdClient;
import io.github.lockd.internal.TestHook;
import io.github.lockd.internal.config.Config;
import io.github.lockd.internal.config.EndpointList;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;

/** Selects the test node of each new client. */
final class Router {
    /** Whether the thread is running code of a test class that belongs to no single test. */
    static final ThreadLocal<Boolean> OUTSIDE_TEST = ThreadLocal.withInitial(() -> false);

    /** The running nodes, latest first. */
    private static final Deque<Route> ROUTES = new ConcurrentLinkedDeque<>();

    /** The number of running test classes that have the extension. */
    private static final AtomicInteger CLASSES = new AtomicInteger();

    static {
        TestHook.router = Router::select;
    }

    private Router() {}

    /** Redirects new clients even while no node is running, until {@link #leaveClass}. */
    static void enterClass() {
        CLASSES.incrementAndGet();
    }

    static void leaveClass() {
        CLASSES.decrementAndGet();
    }

    /** Adds a node that the current thread has started. */
    static void add(ClientGroup proxied, ClientGroup direct) {
        ROUTES.addFirst(new Route(Thread.currentThread(), proxied, direct));
    }

    static void remove(ClientGroup proxied) {
        ROUTES.removeIf(route -> route.proxied == proxied);
    }

    private static Function<Config, LockdClient> select(EndpointList endpoints) {
        if (endpoints == null) {
            return CLASSES.get() == 0 && ROUTES.isEmpty() ? null : FollowingClient::create;
        }
        for (Route route : ROUTES) {
            for (ClientGroup group : List.of(route.proxied, route.direct)) {
                if (endpoints.endpoints().contains(group.endpoint)) {
                    return group::create;
                }
            }
        }
        return null;
    }

    /**
     * Returns the node for the current thread, or null outside a test. It prefers {@code last},
     * which may be null. A thread inherits no node, because a pool's threads outlive their test.
     */
    static ClientGroup current(ClientGroup last) {
        List<Route> routes = List.copyOf(ROUTES);
        List<Route> own = routes.stream().filter(route -> route.starter == Thread.currentThread()).toList();
        if ((own.isEmpty() ? routes : own).stream().anyMatch(route -> route.proxied == last)) {
            return last;
        }
        if (!own.isEmpty()) {
            return own.get(0).proxied;
        }
        if (routes.isEmpty() || OUTSIDE_TEST.get()) {
            return null;
        }
        if (routes.size() > 1) {
            throw new IllegalStateException("cannot choose among " + routes.size() + " test nodes for a lockd client"
                    + " without endpoints on thread \"" + Thread.currentThread().getName() + "\"; create it on the"
                    + " test's thread, use LockdNode.client(), or mark the test class @Isolated");
        }
        return routes.get(0).proxied;
    }

    private record Route(Thread starter, ClientGroup proxied, ClientGroup direct) {}
}
