package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.UnknownHostException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Tests that the client resolves a host for each connection, and tries all its addresses. */
@ExtendWith(LockdExtension.class)
class ResolverTest {
    @Test
    void followsAChangeOfAddress(LockdNode node) throws Exception {
        AtomicInteger lookups = new AtomicInteger();
        // The node listens only on 127.0.0.1.
        HostResolver moved = host ->
                InetAddress.getAllByName(lookups.incrementAndGet() < 3 ? "127.0.0.2" : "127.0.0.1");
        try (LockdClient client = byName(node).resolver(moved).build()) {
            assertEquals(TokenStatus.FREE, client.checkToken("a", 1));
        }
        assertTrue(lookups.get() >= 3);
    }

    @Test
    void triesEveryAddressOfOneLookup(LockdNode node) throws Exception {
        InetAddress[] addresses = new InetAddress[100];
        for (int i = 0; i < addresses.length; i++) {
            addresses[i] = InetAddress.getByName("127.0.0." + (addresses.length - i));
        }
        AtomicInteger lookups = new AtomicInteger();
        HostResolver resolver = host -> {
            lookups.incrementAndGet();
            return addresses;
        };
        try (LockdClient client = byName(node).resolver(resolver).build()) {
            assertEquals(TokenStatus.FREE, client.checkToken("a", 1));
        }
        // Slow attempts overlap, but a client that tried one address would need dozens.
        assertTrue(lookups.get() <= 4, lookups + " lookups");
    }

    @Test
    void passesOverAddressesThatNeverAnswer(LockdNode node) throws Exception {
        int port = Integer.parseInt(node.endpoint().split(":")[1]);
        List<ServerSocket> silent = new ArrayList<>();
        InetAddress[] addresses = new InetAddress[20];
        for (int i = 0; i < addresses.length; i++) {
            addresses[i] = InetAddress.getByName("127.0.0." + (i + 1));
            if (i > 0) {
                silent.add(new ServerSocket(port, 0, addresses[i]));
            }
        }
        try (LockdClient client = byName(node).resolver(host -> addresses).build()) {
            assertEquals(TokenStatus.FREE, client.checkToken("a", 1));
        } finally {
            for (ServerSocket listener : silent) {
                listener.close();
            }
        }
    }

    @Test
    void blockedLookupDoesNotStopAnotherEndpoint(LockdNode node) throws Exception {
        CompletableFuture<InetAddress[]> lookup = new CompletableFuture<>();
        try (LockdClient client = byName(node).endpoints("a.invalid", "b.invalid", node.endpoint())
                .resolver(host -> lookup.join()).build()) {
            assertEquals(TokenStatus.FREE, client.checkToken("a", 1));
        } finally {
            lookup.cancel(false);
        }
    }

    @Test
    void timeoutNamesTheFailedLookup(LockdNode node) throws Exception {
        HostResolver failing = host -> {
            throw new UnknownHostException("no such host");
        };
        try (LockdClient client = byName(node).resolver(failing).timeout(Duration.ofSeconds(1)).build()) {
            Fixtures.await(() -> assertThrows(UnavailableException.class, client.getLock("a")::tryAcquire)
                    .getMessage().matches(".*lockd.invalid.*no such host.*"));
        }
    }

    private static LockdClientBuilder byName(LockdNode node) {
        return node.clientBuilder().endpoints(node.endpoint().replace("127.0.0.1", "lockd.invalid"))
                .timeout(Fixtures.LONG);
    }
}
