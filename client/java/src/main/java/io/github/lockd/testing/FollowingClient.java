package io.github.lockd.testing;

import io.github.lockd.ClientClosedException;
import io.github.lockd.Election;
import io.github.lockd.FencedLock;
import io.github.lockd.FencedReadWriteLock;
import io.github.lockd.LockdClient;
import io.github.lockd.NamedLock;
import io.github.lockd.RunOnce;
import io.github.lockd.internal.config.Config;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.WeakHashMap;

/**
 * A client without endpoints, which can precede and outlive a test. Each call goes to a real client
 * of the current test's node. So do the calls of its locks, elections and jobs, which applications
 * also keep in fields.
 */
final class FollowingClient {
    /** The types that only describe a request, so that they can be rebuilt for each call. */
    private static final Set<Class<?>> DESCRIPTIONS =
            Set.of(NamedLock.class, Election.class, RunOnce.class, FencedLock.class, FencedReadWriteLock.class);

    private final Config config;
    // The monitor guards these fields.
    private final Map<ClientGroup, LockdClient> clients = new WeakHashMap<>();
    private ClientGroup lastNode;
    private boolean isClosed;

    private FollowingClient(Config config) {
        this.config = config;
    }

    static LockdClient create(Config config) {
        FollowingClient following = new FollowingClient(config);
        following.current(); // other threads then use the node of the creating thread
        return following.proxy(LockdClient.class, client -> client);
    }

    /** Returns the real client for the calling thread, or null if there has been no node. */
    private synchronized LockdClient current() {
        ClientGroup node = isClosed ? null : Router.current(lastNode);
        if (node != null) {
            lastNode = node;
            clients.computeIfAbsent(node, key -> key.redirect(config));
        }
        return clients.get(lastNode);
    }

    private synchronized List<LockdClient> stopFollowing() {
        isClosed = true;
        return List.copyOf(clients.values());
    }

    private <T> T proxy(Class<T> type, Derivation target) {
        return type.cast(Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, (self, method, args) ->
                switch (method.getName()) {
                    case "equals" -> self == args[0];
                    case "hashCode" -> System.identityHashCode(self);
                    case "toString" -> type.getSimpleName() + " of the current test";
                    case "close", "shutdown" -> close(method, args);
                    default -> forward(method, client -> invoke(target.from(client), method, args));
                }));
    }

    private Object forward(Method method, Derivation call) throws Throwable {
        LockdClient client = current();
        boolean isDescription = DESCRIPTIONS.contains(method.getReturnType());
        if (client == null && !isDescription) {
            throw new ClientClosedException("the client is closed, or is used outside a test that has a node");
        }
        Object result = client == null ? null : call.from(client); // also validates the arguments
        return isDescription ? proxy(method.getReturnType(), call) : result;
    }

    private boolean close(Method method, Object[] args) throws Throwable {
        boolean isDrained = true;
        for (LockdClient client : stopFollowing()) {
            isDrained &= !Boolean.FALSE.equals(invoke(client, method, args));
        }
        return isDrained;
    }

    private static Object invoke(Object target, Method method, Object[] args) throws Throwable {
        try {
            return method.invoke(target, args);
        } catch (InvocationTargetException e) {
            throw e.getCause();
        }
    }

    /** A chain of calls that starts at a client. */
    private interface Derivation {
        Object from(LockdClient client) throws Throwable;
    }
}
