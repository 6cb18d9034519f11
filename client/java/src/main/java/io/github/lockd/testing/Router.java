package io.github.lockd.testing;

import io.github.lockd.LockdClient;
import io.github.lockd.internal.TestHook;
import io.github.lockd.internal.config.Config;
import io.github.lockd.internal.config.EndpointList;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.function.Function;

/** Selects the test node of each new client. */
final class Router {
    /** Whether the thread is running code of a test class that belongs to no single test. */
    static final ThreadLocal<Boolean> OUTSIDE_TEST = ThreadLocal.withInitial(() -> false);

    /** The running nodes, latest first. */
    private static final Deque<Route> ROUTES = new ConcurrentLinkedDeque<>();

    private Router() {}

    /** Keeps all clients without endpoints from the real cluster for the rest of the JVM's life. */
    static void install() {
        TestHook.router = Router::select;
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
            return current().proxied::redirect;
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

    /** A thread inherits no node, because a pool's threads outlive the test that creates them. */
    private static Route current() {
        List<Route> routes = List.copyOf(ROUTES);
        for (Route route : routes) {
            if (route.starter == Thread.currentThread()) {
                return route;
            }
        }
        if (routes.isEmpty() || OUTSIDE_TEST.get()) {
            throw new IllegalStateException("cannot create a lockd client without endpoints outside a test that has"
                    + " a node; create it in a test or @BeforeEach method, or set its endpoints");
        }
        if (routes.size() > 1) {
            throw new IllegalStateException("cannot choose among " + routes.size() + " test nodes for a lockd client"
                    + " without endpoints on thread \"" + Thread.currentThread().getName() + "\"; create it on the"
                    + " test's thread, use LockdNode.client(), or mark the test class @Isolated");
        }
        return routes.get(0);
    }

    private record Route(Thread starter, ClientGroup proxied, ClientGroup direct) {}
}
