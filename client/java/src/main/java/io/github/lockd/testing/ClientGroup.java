package io.github.lockd.testing;

import io.github.lockd.Break;
import io.github.lockd.LockdClient;
import io.github.lockd.internal.Client;
import io.github.lockd.internal.TestHook;
import io.github.lockd.internal.config.Config;
import io.github.lockd.internal.config.Endpoint;
import io.github.lockd.internal.config.Environment;
import io.github.lockd.internal.config.Security;
import io.github.lockd.internal.config.SecuritySettings;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;

/** The clients in this JVM that use one address of a test node. */
final class ClientGroup implements AutoCloseable {
    private static final SecuritySettings PLAINTEXT =
            new SecuritySettings(false, null, null, null, null, null, null, null, null);

    final Endpoint endpoint;

    private final Queue<Client> clients = new ConcurrentLinkedQueue<>();
    private volatile boolean closed;

    ClientGroup(String endpoint) {
        this.endpoint = Endpoint.parse(endpoint);
    }

    /** Creates a client that is configured with the group's address. */
    LockdClient create(Config config) {
        Client client = new Client(config);
        clients.add(client);
        if (closed) {
            TestHook.abandon(client);
        }
        return client;
    }

    /** Creates a client that is configured for the application's real cluster. */
    LockdClient redirect(Config config) {
        Security security = new Security(PLAINTEXT, false, Environment.of(Map.of()));
        return create(new Config(List.of(endpoint), config.ttl(), config.grace(), config.timeout(), config.prefer(),
                config.identity(), security, config.resolver(), config.tracer(), config.sessionListener()));
    }

    /** Returns whether a grant may be on its way to one of the clients. */
    boolean awaitsGrant(String name, long token) {
        // A request ends when its grant arrives, so the order of the two checks matters.
        return clients.stream().anyMatch(client -> TestHook.isAcquiring(client, name))
                && clients.stream().noneMatch(client -> TestHook.hasGrant(client, token));
    }

    void endHold(long token, Break cause, boolean endSession) {
        clients.forEach(client -> TestHook.endHold(client, token, cause, endSession));
    }

    /** Closes the clients at once. Their node is stopping, so its locks need no release. */
    @Override
    public void close() {
        closed = true;
        clients.forEach(TestHook::abandon);
    }
}
