package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Tests {@code atMost} and {@code progress}. */
@ExtendWith(LockdExtension.class)
class TimeLimitTest {
    private static final Duration LIMIT = Duration.ofSeconds(2);

    private static void assertEndsByLimit(LockdNode node) {
        PreviousHold previous = node.hold("a", lock -> lock.maxWait(Duration.ofSeconds(30))).previous();
        assertEquals(EndReason.EXPIRED, previous.endReason());
        assertEquals(WorkResult.Outcome.INTERRUPTED, previous.result().outcome());
    }

    @Test
    void jobIsInterruptedAndKeepsItsLockWhileItStops(LockdNode node, LockdClient client) throws Exception {
        Hold other = client.getLock("other").acquire();
        RunOnce job = client.runOnce("a", Fixtures.LONG).retryFailed().atMost(LIMIT);
        TimeLimitException error = assertThrows(TimeLimitException.class, () -> job.run(hold -> {
            assertThrows(InterruptedException.class, Fixtures::sleepUntilInterrupted);
            hold.progress();
            assertThrows(TimeLimitException.class, hold::check);
            Fixtures.assertKept(node, "a");
            hold.setResult(WorkResult.of(WorkResult.Outcome.SUCCEEDED));
        }));
        assertEquals("lock \"a\" is no longer held: time limit of 2s exceeded", error.getMessage());
        assertFalse(Thread.interrupted());
        assertEndsByLimit(node);
        other.release();
    }

    @Test
    void allLevelsOfHungWorkAreReleased(LockdNode node, LockdClient client) throws Exception {
        NamedLock lock = client.getLock("a");
        Hold outer = lock.atMost(LIMIT).acquire();
        Hold inner = lock.reentrant(outer).acquire();
        assertEndsByLimit(node);
        assertThrows(TimeLimitException.class, inner::release);
        assertThrows(TimeLimitException.class, outer::release);
    }

    @Test
    void hungFutureLosesItsLock(LockdNode node, LockdClient client) throws Exception {
        CompletableFuture<Void> work = new CompletableFuture<>();
        Future<Void> result = client.getLock("a").atMost(LIMIT).callWithLock(hold -> work);
        assertEndsByLimit(node);
        work.complete(null);
        Fixtures.failure(TimeLimitException.class, result);
    }

    @Test
    void releaseAfterCloseReportsAnExceededLimit(LockdNode node) throws Exception {
        LockdClient client = node.clientBuilder().ttl(Fixtures.LONG).build();
        try (Hold hold = client.getLock("a").atMost(LIMIT).acquire()) {
            assertInstanceOf(TimeLimitException.class, hold.onLoss().get());
            client.close();
        }
        assertEndsByLimit(node);
    }

    @Test
    void leaderLastsWhileItProgressesAndThenCampaignsAgain(LockdClient client) throws Exception {
        AtomicBoolean hasOutlastedLimit = new AtomicBoolean();
        AtomicInteger laterTerms = new AtomicInteger();
        // A pause of the JVM rightly ends a term early. Without progress, all terms end early.
        client.getElection("a").atMost(LIMIT).lead(term -> {
            if (hasOutlastedLimit.get()) {
                laterTerms.incrementAndGet();
                return;
            }
            for (int step = 0; step < 30; step++) {
                Thread.sleep(LIMIT.toMillis() / 20);
                term.progress();
            }
            hasOutlastedLimit.set(term.isHeld());
            Fixtures.sleepUntilInterrupted();
        });
        assertEquals(1, laterTerms.get());
    }

    @Test
    void leaderThatHangsAfterYieldingIsReplaced(LockdNode node, LockdClient client) throws Exception {
        Hold term = client.getElection("a").yieldAfter(Duration.ZERO).atMost(LIMIT).campaign();
        NamedLock better = node.otherClient().getLock("a").priority(1).maxWait(Duration.ofSeconds(30));
        Future<Hold> successor = better.acquireAsync();
        while (!term.awaitEnd(Duration.ofMillis(10))) {
            term.progress();
        }
        assertEquals(LockLostException.Reason.YIELDED, term.onLoss().get().reason());
        successor.get().release();
    }

    @Test
    void reentryCannotChangeTheLimit(LockdClient client) throws Exception {
        NamedLock lock = client.getLock("a").atMost(ChronoUnit.FOREVER.getDuration());
        FencedLock view = lock.asLock();
        view.lock();
        assertTrue(view.tryLock());
        lock.reentrant(view.hold()).withLock(Hold::progress);
        assertThrows(IllegalArgumentException.class, lock.atMost(LIMIT).asLock()::lock);
        assertThrows(IllegalArgumentException.class, lock.atMost(LIMIT).reentrant(view.hold())::acquire);
        view.unlock();
        view.unlock();
    }

    @Test
    void invalidLimitsAreRejected(LockdClient client) {
        NamedLock lock = client.getLock("a");
        assertThrows(IllegalArgumentException.class, () -> lock.atMost(Duration.ZERO));
        assertThrows(IllegalArgumentException.class, () -> lock.atMost(LIMIT.negated()));
        assertThrows(IllegalArgumentException.class, () -> lock.atMost(LIMIT).lease(LIMIT));
    }
}
