package io.github.lockd;

import static io.github.lockd.ScheduledJobTest.SUCCESS;
import static io.github.lockd.ScheduledJobTest.YEARLY;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.time.Duration;
import java.time.Instant;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Tests successful runs whose release the cluster does not confirm. */
@ExtendWith(LockdExtension.class)
class CompletionTest {
    private static void assertRecorded(LockdNode node) {
        assertThrows(SkippedException.class, () -> node.hold("a", lock -> lock.every(YEARLY)));
    }

    private static void assertUnrecorded(UnavailableException error) {
        assertTrue(error.getMessage().contains("is done, but its success is not recorded"), error.getMessage());
    }

    /** Starts a job that ends in an outage, and returns once its hold has expired. */
    private static Future<Boolean> finishInAnOutage(LockdNode node, LockdClient client) throws Exception {
        CompletableFuture<Void> started = new CompletableFuture<>();
        Future<Boolean> ran = Fixtures.Background.start(() -> client.runOnce("a", YEARLY).run(hold -> {
            node.disconnect();
            started.complete(null);
        }));
        started.get();
        Fixtures.awaitLock(node, "a", 0, 0);
        assertFalse(ran.isDone());
        return ran;
    }

    @Test
    void successIsRecordedInANewSession(LockdNode node) throws Exception {
        try (LockdClient client = node.clientBuilder().ttl(Fixtures.SHORT).build()) {
            Future<Boolean> ran = finishInAnOutage(node, client);
            node.reconnect();
            assertTrue(ran.get());
            assertRecorded(node);
        }
    }

    @Test
    void shutdownWaitsForTheReport(LockdNode node) throws Exception {
        try (LockdClient client = node.clientBuilder().ttl(Fixtures.SHORT).timeout(Fixtures.LONG).build()) {
            Future<Boolean> ran = finishInAnOutage(node, client);
            Future<Boolean> drained = Fixtures.Background.start(() -> client.shutdown(Fixtures.LONG));
            Fixtures.await(() -> assertThrows(LockdException.class,
                    client.getLock("b").timeout(Duration.ofMillis(1))::acquire) instanceof ClientClosedException);
            node.reconnect();
            assertTrue(drained.get());
            assertTrue(ran.get());
            assertRecorded(node);
        }
    }

    @Test
    void successBeforeALossIsRecorded(LockdNode node, LockdClient client) throws Exception {
        Hold hold = client.getLock("a").every(YEARLY).backgroundRelease().acquire();
        hold.setResult(SUCCESS);
        node.lose("a");
        hold.release();
        assertRecorded(node);
    }

    @Test
    void successOfALeaseBeforeItsLossIsRecorded(LockdNode node, LockdClient client) throws Exception {
        Lease lease = client.getLock("a").every(YEARLY).lease(Fixtures.LONG);
        lease.setResult(SUCCESS);
        node.otherClient().releaseLease(lease.ref());
        lease.release();
        assertRecorded(node);
    }

    @Test
    void successAfterALossIsNotRecorded(LockdNode node, LockdClient client) throws Exception {
        Hold hold = client.getLock("a").every(YEARLY).acquire();
        node.lose("a");
        hold.setResult(SUCCESS);
        assertThrows(LockLostException.class, hold::release);
        ScheduledJobTest.assertNotRecorded(node);
    }

    @Test
    void unrecordedSuccessFailsATask(LockdNode node, LockdClient client) {
        RunOnce job = client.runOnce("a", YEARLY).timeout(Fixtures.SHORT);
        assertUnrecorded(assertThrows(UnavailableException.class, () -> job.run(hold -> node.disconnect())));
    }

    @Test
    void unrecordedSuccessFailsAsynchronousWork(LockdNode node, LockdClient client) {
        Future<Void> result = client.getLock("a").every(YEARLY).timeout(Fixtures.SHORT)
                .withLockAsync(hold -> CompletableFuture.runAsync(node::disconnect));
        assertUnrecorded(Fixtures.failure(UnavailableException.class, result));
    }

    @Test
    void deadlineEndsOnlyTheWaitForTheReport(LockdNode node, LockdClient client) throws Exception {
        RunOnce job = client.runOnce("a", YEARLY).timeout(Fixtures.LONG).deadline(Instant.now().plus(Fixtures.SHORT));
        assertUnrecorded(assertThrows(UnavailableException.class, () -> job.run(hold -> node.disconnect())));
        node.reconnect();
        assertFalse(node.otherClient().runOnce("a", YEARLY).run(hold -> {}));
    }
}
