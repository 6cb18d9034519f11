package io.github.lockd.testing;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.ClientClosedException;
import io.github.lockd.LockdClient;
import io.github.lockd.NamedLock;
import io.github.lockd.TestThreads;
import java.time.Duration;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(LockdExtension.class)
class LockdExtensionTest {
    private static final Queue<LockdClient> CLIENTS = new ConcurrentLinkedQueue<>();
    private static final NamedLock SHARED_BY_TESTS = LockdClient.create().getLock("static").maxWait(Duration.ZERO);

    private final LockdClient inField = LockdClient.create();
    private LockdNode nodeBeforeTest;

    LockdExtensionTest() {
        assertNoNode();
    }

    @BeforeAll
    static void hasNoNodeBeforeAll() {
        assertNoNode();
    }

    @BeforeEach
    void startsWithAnEmptyNode(LockdNode node, LockdClient client) throws Exception {
        nodeBeforeTest = node;
        CLIENTS.add(client);
        assertEquals(List.of(), client.list(""));
        node.hold("setup");
    }

    @AfterEach
    void keepsTheNodeAfterTheTest(LockdNode node, LockdClient client) throws Exception {
        assertSame(nodeBeforeTest, node);
        assertTrue(usesTheNode(client));
    }

    @AfterAll
    static void hasClosedEveryNode() {
        CLIENTS.forEach(client -> assertThrows(ClientClosedException.class, () -> client.list("")));
        assertNoNode();
    }

    @RepeatedTest(4)
    void redirectsNewClientsToTheNodeOfTheTest(LockdNode node, LockdClient client) throws Exception {
        assertSame(nodeBeforeTest, node);
        assertSame(node.client(), client);
        LockdClient created = LockdClient.create();
        CLIENTS.add(created);
        long token = created.getLock("a").acquire().token();
        assertEquals(token, client.inspect("a").orElseThrow().holders().get(0).token());
    }

    @RepeatedTest(3)
    void clientsInFieldsFollowTheTest(LockdClient client) throws Exception {
        long token = SHARED_BY_TESTS.acquire().token();
        assertEquals(token, client.inspect("static").orElseThrow().holders().get(0).token());
        assertTrue(usesTheNode(inField));
        assertTrue(inField.shutdown());
        assertThrows(ClientClosedException.class, () -> usesTheNode(inField));
    }

    @Test
    void redirectedClientIgnoresItsSecuritySettings() throws Exception {
        assertTrue(usesTheNode(LockdClient.builder().tls(true).credential("production").build()));
    }

    @Test
    void threadUsesTheNodeThatItStartedLast(LockdNode outer) throws Exception {
        try (LockdNode inner = LockdNode.start()) {
            assertFalse(usesTheNode(LockdClient.create()));
            assertTrue(usesTheNode(LockdClient.builder().endpoints(outer.endpoint()).build()));
            assertFalse(usesTheNode(inner.client()));

            IllegalStateException ambiguous = CompletableFuture.supplyAsync(
                    () -> assertThrows(IllegalStateException.class, LockdClient::create),
                    task -> TestThreads.factory().newThread(task).start()).get();
            assertTrue(ambiguous.getMessage().startsWith("cannot choose among"), ambiguous.getMessage());
        }
        assertTrue(usesTheNode(LockdClient.create()));
    }

    @Nested
    class Inner {
        @Test
        void sharesTheNodeWithTheEnclosingClass(LockdNode node) {
            assertSame(nodeBeforeTest, node);
        }
    }

    private static boolean usesTheNode(LockdClient client) throws InterruptedException {
        return client.inspect("setup").isPresent();
    }

    private static void assertNoNode() {
        String message = assertThrows(ClientClosedException.class, () -> LockdClient.create().list("")).getMessage();
        assertTrue(message.contains("outside a test"), message);
    }
}
