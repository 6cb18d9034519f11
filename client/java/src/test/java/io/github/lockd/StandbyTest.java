package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.time.Duration;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Tests {@code retryFailed}, and run-once jobs that stand by. */
@ExtendWith(LockdExtension.class)
class StandbyTest {
    private static RunOnce job(LockdClient client) {
        return client.runOnce("a", Fixtures.LONG).retryFailed().maxWait(Fixtures.LONG).expectEvery(Fixtures.LONG);
    }

    private static Hold startRun(LockdNode node) {
        return node.hold("a", lock -> lock.retryFailed().minHold(Fixtures.LONG));
    }

    private static Future<Boolean> standBy(LockdNode node, RunOnce job, int position) throws Exception {
        Future<Boolean> ran = Fixtures.Background.start(() -> job.run(hold -> {}));
        Fixtures.awaitLock(node, "a", 1, position);
        return ran;
    }

    @Test
    void oneStandbyFinishesAFailedRun(LockdNode node, LockdClient client) throws Exception {
        Hold run = startRun(node);
        Future<Boolean> first = standBy(node, job(client), 1);
        Future<Boolean> second = standBy(node, job(client), 2);
        run.setResult(WorkResult.of(WorkResult.Outcome.FAILED));
        run.release();
        assertTrue(first.get());
        assertFalse(second.get());
        assertThrows(SkippedException.class, () -> startRun(node));
    }

    @Test
    void standbyOutlastsItsTimeoutAndItsSession(LockdNode node) throws Exception {
        Hold run = startRun(node);
        try (LockdClient client = node.clientBuilder().ttl(Fixtures.SHORT).build()) {
            Future<Boolean> ran = standBy(node, job(client).timeout(Duration.ofMillis(1)), 1);
            node.disconnect();
            Fixtures.awaitLock(node, "a", 1, 0);
            node.reconnect();
            Fixtures.awaitLock(node, "a", 1, 1);
            run.release();
            assertTrue(ran.get());
        }
    }

    @Test
    void standbyIsSkippedAfterItsWait(LockdNode node, LockdClient client) throws Exception {
        Hold run = startRun(node);
        RunOnce brief = job(client).maxWait(Duration.ofNanos(1));
        assertFalse(brief.run(hold -> {}));
        assertFalse(job(client).maxWait(Fixtures.SHORT).timeout(Duration.ofMillis(1)).run(hold -> {}));
        run.release();
        Fixtures.awaitLock(node, "a", 0, 0);
        assertThrows(MissedException.class, () -> brief.run(hold -> {}), "the wait ends before the retry delay");
        node.lose("a");
        assertTrue(brief.run(hold -> {}), "a short wait must win a free lock");
    }

    @Test
    void waitBehindOtherWorkIsNotASkip(LockdNode node, LockdClient client) {
        node.hold("a");
        RunOnce job = job(client).maxWait(Fixtures.SHORT).timeout(Duration.ofMillis(1));
        assertThrows(MissedException.class, () -> job.run(hold -> {}));
    }

    @Test
    void lateResponseIsNotASkip(LockdNode node, LockdClient client) throws Exception {
        node.hold("a");
        Future<Boolean> ran = standBy(node, job(client).maxWait(Fixtures.SHORT).timeout(Duration.ofMillis(1)), 1);
        client.getLock("barrier").acquire().release(); // the client has received "queued"
        signal(node, "-STOP");
        try {
            Thread.sleep(Fixtures.SHORT.plusSeconds(1).toMillis());
        } finally {
            signal(node, "-CONT");
        }
        Fixtures.failure(MissedException.class, ran);
    }

    private static void signal(LockdNode node, String signal) throws Exception {
        ProcessHandle process = ProcessHandle.current().children()
                .filter(child -> child.info().commandLine().orElse("").endsWith("=" + node.endpoint()))
                .findFirst().orElseThrow();
        assertEquals(0, new ProcessBuilder("sh", "-c", "kill " + signal + " " + process.pid()).start().waitFor());
    }

    @Test
    void lateGrantIsNotASkip(LockdNode node, LockdClient client) throws Exception {
        Hold otherWork = node.hold("a");
        Future<Boolean> ran = standBy(node, job(client).maxWait(Fixtures.SHORT).timeout(Duration.ofMinutes(1)), 1);
        client.getLock("barrier").acquire().release(); // the client has received "queued"
        node.disconnect();
        otherWork.release();
        Thread.sleep(Fixtures.SHORT.toMillis());
        node.reconnect();
        assertTrue(ran.get());
    }

    @Test
    void outageIsNotASkip(LockdNode node, LockdClient client) {
        node.disconnect();
        RunOnce job = job(client).maxWait(Duration.ofMillis(100)).timeout(Duration.ofMillis(1));
        assertThrows(UnavailableException.class, () -> job.run(hold -> {}));
    }

    @Test
    void shutdownEndsAStandbyEvenUnderAnotherLock(LockdNode node) throws Exception {
        startRun(node);
        try (LockdClient client = node.clientBuilder().build()) {
            Future<Boolean> ran = Fixtures.Background.start(() ->
                    client.getLock("outer").callWithLock(outer -> job(client).run(hold -> {})));
            Fixtures.awaitLock(node, "a", 1, 1);
            assertTrue(client.shutdown(Duration.ofSeconds(30)));
            Fixtures.failure(ClientClosedException.class, ran);
        }
    }

    @Test
    void invalidOptionsAreRejected(LockdClient client) {
        RunOnce plain = client.runOnce("a", Fixtures.LONG);
        assertThrows(IllegalArgumentException.class, () -> plain.maxWait(Fixtures.SHORT));
        assertThrows(IllegalArgumentException.class, () -> plain.expectEvery(Duration.ofMillis(999)));
        assertThrows(IllegalArgumentException.class, () -> plain.expectEvery(Duration.ofDays(367)));
        assertThrows(IllegalArgumentException.class, client.runOnce("a", Duration.ZERO)::retryFailed);
        NamedLock lock = client.getLock("a").retryFailed();
        assertEquals("retryFailed requires a positive minHold",
                assertThrows(IllegalArgumentException.class, lock::acquire).getMessage());
        assertThrows(IllegalArgumentException.class, () -> lock.lease(Fixtures.LONG));
        assertThrows(IllegalArgumentException.class, lock.minHold(Fixtures.LONG).shared()::acquire);
        assertThrows(IllegalArgumentException.class,
                client.getLock("a", "b").retryFailed().minHold(Fixtures.LONG)::acquire);
    }
}
