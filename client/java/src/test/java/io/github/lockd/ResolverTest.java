package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.time.Duration;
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
