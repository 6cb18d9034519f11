package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Tests how the calls of a job with a schedule start and end. */
@ExtendWith(LockdExtension.class)
class ScheduledJobTest {
    static final String YEARLY = "@yearly UTC";
    static final WorkResult SUCCESS = WorkResult.of(WorkResult.Outcome.SUCCEEDED);

    private static final HoldTask<RuntimeException> MUST_NOT_RUN = hold -> fail("the job has run");

    /** Checks that the period is still open, which takes a run of it. */
    static void assertNotRecorded(LockdNode node) throws Exception {
        Fixtures.awaitLock(node, "a", 0, 0);
        assertTrue(node.otherClient().runOnce("a", YEARLY).maxWait(Duration.ZERO).run(hold -> {}));
    }

    private static Future<Boolean> standBy(LockdNode node, RunOnce job, int position) throws Exception {
        Future<Boolean> ran = Fixtures.Background.start(() -> job.run(hold -> {}));
        Fixtures.awaitLock(node, "a", 1, position);
        return ran;
    }

    @Test
    void periodSucceedsOnceAndLeavesTheLockFree(LockdNode node, LockdClient client) throws Exception {
        assertTrue(client.runOnce("a", YEARLY).run(hold -> {}));
        assertTrue(Fixtures.isFree(node, "a"));
        assertFalse(client.runOnce("a", YEARLY).run(MUST_NOT_RUN));
        assertThrows(SkippedException.class, client.getLock("a").every(YEARLY)::acquire);
    }

    @Test
    void oneStandbyRepeatsAFailedRun(LockdNode node, LockdClient client) throws Exception {
        Instant now = Instant.now();
        long second = now.getEpochSecond() % 30;
        Schedule halfMinute = Schedule.of(second + "," + (second + 30) + " * * * * *").at(now);
        Hold run = node.hold("a", lock -> lock.every(halfMinute));
        Future<Boolean> first = standBy(node, client.runOnce("a", halfMinute), 1);
        Future<Boolean> other = standBy(node, client.runOnce("a", halfMinute), 2);
        run.setResult(WorkResult.of(WorkResult.Outcome.FAILED));
        run.release();
        assertTrue(first.get());
        assertFalse(other.get());
    }

    @Test
    void usedUpAttemptsAreMissed(LockdClient client) {
        RunOnce job = client.runOnce("a", YEARLY).attempts(1);
        assertThrows(ArithmeticException.class, () -> job.run(hold -> {
            throw new ArithmeticException();
        }));
        MissedException missed = assertThrows(MissedException.class, () -> job.run(MUST_NOT_RUN));
        assertTrue(missed.getMessage().contains("has failed"), missed.getMessage());
    }

    @Test
    void endOfTheWaitIsMissedAndNamesTheHolder(LockdNode node, LockdClient client) throws Exception {
        node.hold("a", lock -> lock.every(YEARLY));
        String holder = client.inspect("a").orElseThrow().holders().get(0).origin().identity();
        for (Duration wait : List.of(Duration.ZERO, Duration.ofMillis(50))) {
            RunOnce job = client.runOnce("a", YEARLY).maxWait(wait);
            MissedException missed = assertThrows(MissedException.class, () -> job.run(MUST_NOT_RUN));
            assertEquals(holder, missed.holder().orElseThrow());
            assertTrue(missed.getMessage().contains(holder), missed.getMessage());
        }
        assertThrows(MissedException.class, client.getLock("a").every(YEARLY)::tryAcquire);
    }

    @Test
    void timeoutOfTheClientIsNotASkip(LockdNode node, LockdClient client) {
        node.hold("a");
        RunOnce job = client.runOnce("a", YEARLY).deadline(Instant.now().plus(Fixtures.SHORT));
        assertThrows(NotAcquiredException.class, () -> job.run(MUST_NOT_RUN));
    }

    @Test
    void scheduledTimeSelectsThePeriod(LockdClient client) {
        Schedule hourly = Schedule.of(Duration.ofHours(1));
        for (int hours : new int[] {-3, 3}) {
            NamedLock lock = client.getLock("a").every(hourly.at(Instant.now().plus(Duration.ofHours(hours))));
            assertEquals(hours < 0, assertThrows(MissedException.class, lock::acquire).isPeriodOver());
        }
    }

    @Test
    void onlyACallWhosePeriodIsOverContinuesInTheCurrentOne(LockdClient client) {
        RunOnce early = client.runOnce("a", Schedule.of(YEARLY).at(Instant.now().plus(Duration.ofDays(800))));
        assertThrows(MissedException.class, () -> early.run(MUST_NOT_RUN));
        RunOnce late = client.runOnce("a", Schedule.of(YEARLY).at(Instant.now().minus(Duration.ofDays(400))));
        assertTrue(late.run(hold -> {}));
        assertFalse(client.runOnce("a", YEARLY).run(MUST_NOT_RUN));
    }

    @Test
    void onlyAQueuedCallWaitsThroughAnOutage(LockdNode node) throws Exception {
        Hold otherWork = node.hold("a");
        try (LockdClient client = node.clientBuilder().ttl(Fixtures.SHORT).build()) {
            Future<Boolean> ran = standBy(node, client.runOnce("a", YEARLY).timeout(Fixtures.SHORT), 1);
            client.getLock("barrier").acquire().release(); // the client has received "queued"
            node.disconnect();
            RunOnce late = client.runOnce("b", YEARLY).timeout(Fixtures.SHORT);
            assertThrows(UnavailableException.class, () -> late.run(MUST_NOT_RUN));
            Fixtures.awaitLock(node, "a", 1, 0);
            node.reconnect();
            Fixtures.awaitLock(node, "a", 1, 1);
            otherWork.release();
            assertTrue(ran.get());
        }
    }

    @Test
    void shutdownEndsAStandby(LockdNode node, LockdClient client) throws Exception {
        node.hold("a");
        Future<Boolean> ran = standBy(node, client.runOnce("a", YEARLY), 1);
        assertTrue(client.shutdown(Duration.ofSeconds(30)));
        Fixtures.failure(ClientClosedException.class, ran);
    }

    @Test
    void nestedCallIsRejected(LockdClient client) {
        RunOnce job = client.runOnce("a", YEARLY);
        assertTrue(job.run(hold -> assertEquals(ErrorCode.ALREADY_HELD,
                assertThrows(RejectedException.class, () -> job.run(MUST_NOT_RUN)).code())));
    }

    @Test
    void interruptedJobThatReturnsHasNotSucceeded(LockdNode node, LockdClient client) throws Exception {
        assertThrows(CancellationException.class, () -> client.runOnce("a", YEARLY).run(hold -> {
            hold.setResult(SUCCESS);
            Thread.currentThread().interrupt();
        }));
        assertTrue(Thread.interrupted());
        assertNotRecorded(node);
    }

    @Test
    void jobThatReturnsAtItsDeadlineHasNotSucceeded(LockdNode node, LockdClient client) throws Exception {
        RunOnce job = client.runOnce("a", YEARLY).deadline(Instant.now().plus(Fixtures.SHORT));
        assertThrows(DeadlineExceededException.class, () -> job.run(ScheduledJobTest::returnWhenInterrupted));
        assertNotRecorded(node);
    }

    @Test
    void jobThatReturnsAtItsTimeLimitHasNotSucceeded(LockdNode node, LockdClient client) throws Exception {
        RunOnce job = client.runOnce("a", YEARLY).atMost(Duration.ofMillis(100));
        assertThrows(TimeLimitException.class, () -> job.run(ScheduledJobTest::returnWhenInterrupted));
        assertNotRecorded(node);
    }

    @Test
    void jobThatReturnsWhenTheClientClosesHasNotSucceeded(LockdNode node, LockdClient client) throws Exception {
        CountDownLatch started = new CountDownLatch(1);
        Future<Boolean> ran = Fixtures.Background.start(() -> client.runOnce("a", YEARLY).run(hold -> {
            started.countDown();
            returnWhenInterrupted(hold);
        }));
        started.await();
        client.close();
        Fixtures.failure(LockLostException.class, ran);
        assertNotRecorded(node);
    }

    private static void returnWhenInterrupted(Hold hold) {
        assertThrows(InterruptedException.class, Fixtures::sleepUntilInterrupted);
        hold.setResult(SUCCESS);
    }

    @Test
    void jobThatReportsAFailureDoesNotReturnNormally(LockdNode node, LockdClient client) throws Exception {
        RunOnce job = client.runOnce("a", YEARLY).maxWait(Duration.ZERO);
        WorkResult failure = WorkResult.of(WorkResult.Outcome.FAILED);
        assertThrows(MissedException.class, () -> job.run(hold -> hold.setResult(failure)));
        assertThrows(MissedException.class, () -> job.run(Hold::release));
        CompletableFuture<Void> work = new CompletableFuture<>();
        Future<Void> result = job.call(hold -> work.thenRun(() -> hold.setResult(failure))).orElseThrow();
        work.complete(null);
        Fixtures.failure(MissedException.class, result);
        assertNotRecorded(node);
    }

    @Test
    void invalidOptionsAreRejected(LockdClient client) {
        NamedLock lock = client.getLock("a").every(YEARLY);
        for (NamedLock invalid : List.of(lock.minHold(Fixtures.LONG), lock.retryFailed(), lock.shared(),
                lock.expectEvery(Fixtures.LONG), lock.reentrant(), client.getLock("a", "b").every(YEARLY),
                client.getSemaphore("a", 2).every(YEARLY), client.getLock("a").attempts(1))) {
            assertThrows(IllegalArgumentException.class, invalid::acquire);
            assertThrows(IllegalArgumentException.class, () -> invalid.lease(Fixtures.LONG));
        }
        assertThrows(IllegalArgumentException.class, lock::asLock);
        assertThrows(IllegalArgumentException.class, () -> lock.attempts(0));
        assertThrows(IllegalArgumentException.class, () -> lock.attempts(1001));
        assertThrows(IllegalArgumentException.class, client.runOnce("a", YEARLY)::retryFailed);
        assertThrows(IllegalArgumentException.class, () -> client.runOnce("a", Fixtures.LONG).attempts(1));
        RejectedException noZone =
                assertThrows(RejectedException.class, () -> client.runOnce("a", "0 3 * * *").run(MUST_NOT_RUN));
        assertEquals(ErrorCode.INVALID, noZone.code());
        assertTrue(noZone.getMessage().contains("zone"), noZone.getMessage());
    }
}
