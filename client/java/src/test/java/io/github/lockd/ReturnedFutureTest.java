package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.io.IOException;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Tests that a function that returns a future keeps its lock until the future completes. */
@ExtendWith(LockdExtension.class)
class ReturnedFutureTest {
    private final CompletableFuture<String> work = new CompletableFuture<>();

    @Test
    void stageCompletesAfterTheRelease(LockdNode node, LockdClient client) throws Exception {
        CompletionStage<String> result = client.getLock("a").callWithLock(hold -> work.minimalCompletionStage());
        Fixtures.assertKept(node, "a");
        work.complete("done");
        assertEquals("done", result.toCompletableFuture().get());
        assertEquals(WorkResult.Outcome.SUCCEEDED, node.hold("a").previous().result().outcome());
    }

    @Test
    void timedOutResultOfAJobFreesNothing(LockdNode node, LockdClient client) throws Exception {
        RunOnce job = client.runOnce("a", Duration.ZERO);
        Future<String> result = job.call(hold -> work).orElseThrow().orTimeout(1, TimeUnit.MILLISECONDS);
        Fixtures.failure(TimeoutException.class, result);
        assertEquals("default", client.getLock("b").callWithLock(hold -> work)
                .completeOnTimeout("default", 1, TimeUnit.MILLISECONDS).get());
        assertEquals(Optional.empty(), job.call(hold -> "ran"));
        work.completeExceptionally(new IOException());
        assertEquals(WorkResult.Outcome.FAILED, Fixtures.previousOutcome(node, "a"));
    }

    @Test
    void cancellationReachesTheOriginal(LockdNode node, LockdClient client) throws Exception {
        assertTrue(client.getLock("a").callWithLock(a -> client.getLock("b").callWithLock(b -> work)).cancel(true));
        assertTrue(work.isCancelled());
        assertEquals(WorkResult.Outcome.INTERRUPTED, Fixtures.previousOutcome(node, "a"));
        assertEquals(WorkResult.Outcome.INTERRUPTED, Fixtures.previousOutcome(node, "b"));
    }

    @Test
    void completionReachesTheOriginal(LockdNode node, LockdClient client) throws Exception {
        assertTrue(client.getLock("a").callWithLock(hold -> work).complete("done"));
        assertEquals("done", work.getNow(null));
        assertEquals(WorkResult.Outcome.SUCCEEDED, Fixtures.previousOutcome(node, "a"));
        client.getLock("b").callWithLock(hold -> new CompletableFuture<>()).completeExceptionally(new IOException());
        assertEquals(WorkResult.Outcome.FAILED, Fixtures.previousOutcome(node, "b"));
    }

    @Test
    void subclassIsReturnedItself(LockdNode node, LockdClient client) throws Exception {
        CompletableFuture<String> custom = new CompletableFuture<>() {};
        assertSame(custom, client.getLock("a").callWithLock(hold -> custom));
        Fixtures.assertKept(node, "a");
        custom.complete("done");
        assertEquals(WorkResult.Outcome.SUCCEEDED, Fixtures.previousOutcome(node, "a"));
    }

    @Test
    void otherFutureIsReturnedItself(LockdNode node, LockdClient client) throws Exception {
        FutureTask<Integer> task = new FutureTask<>(() -> Integer.parseInt("fails"));
        assertSame(task, client.getLock("a").callWithLock(hold -> task));
        Fixtures.assertKept(node, "a");
        task.run();
        assertEquals(WorkResult.Outcome.FAILED, Fixtures.previousOutcome(node, "a"));

        client.getLock("b").callWithLock(hold -> task);
        assertEquals(WorkResult.Outcome.FAILED, node.hold("b").previous().result().outcome());
    }

    @Test
    void onlyAnImmediateTaskProlongsTheHold(LockdNode node, LockdClient client) throws Exception {
        ScheduledExecutorService timer = Executors.newSingleThreadScheduledExecutor();
        try {
            client.getLock("a").callWithLock(hold -> timer.scheduleAtFixedRate(() -> {}, 1, 1, TimeUnit.HOURS));
            assertEquals(WorkResult.Outcome.SUCCEEDED, node.hold("a").previous().result().outcome());
            client.getLock("b").callWithLock(hold -> timer.submit(() -> work.get()));
            Fixtures.assertKept(node, "b");
            work.complete("done");
            assertEquals(WorkResult.Outcome.SUCCEEDED, Fixtures.previousOutcome(node, "b"));
        } finally {
            timer.shutdownNow();
        }
    }

    @Test
    void lossFailsTheFutureAndSparesTheThread(LockdNode node, LockdClient client) throws Exception {
        Future<String> result = client.getLock("a").callWithLock(hold -> work);
        node.lose("a");
        work.complete("late");
        Fixtures.failure(LockLostException.class, result);
        assertFalse(Thread.interrupted());
    }
}
