package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Tests the warnings about mistakes that no exception reports. Each test has its own names. */
@ExtendWith(LockdExtension.class)
class WarningsTest {
    private static final Logger LOGGER = Logger.getLogger("io.github.lockd");
    private static final Queue<String> MESSAGES = new ConcurrentLinkedQueue<>();

    @BeforeAll
    static void recordMessages() {
        LOGGER.setFilter(entry -> MESSAGES.add(entry.getMessage() + ": " + entry.getThrown()));
    }

    @AfterAll
    static void stopRecording() {
        LOGGER.setFilter(null);
    }

    /** A false warning about the first lock would use up the rate limit. */
    @Test
    void holdThatNoCodeReceived(LockdNode node, LockdClient client) throws Exception {
        Future<Hold> read = client.getLock("read").acquireAsync();
        Fixtures.await(read::isDone);
        read.get();
        Hold blocker = node.hold("dropped");
        Future<Hold> dropped = client.getLock("dropped").acquireAsync();
        assertThrows(TimeoutException.class, () -> dropped.get(1, TimeUnit.MILLISECONDS));
        blocker.close();
        awaitMessage("\"dropped\" is held, but no code has received it");
    }

    @Test
    void unconfirmedReleaseUnlessItsSuccessIsRecorded(LockdNode node) throws Exception {
        try (LockdClient client = node.clientBuilder().ttl(Fixtures.SHORT).build()) {
            for (NamedLock lock : List.of(client.getLock("run").every("@yearly UTC"), client.getLock("plain"))) {
                Hold hold = lock.acquire();
                hold.setResult(ScheduledJobTest.SUCCESS);
                node.disconnect();
                Future<Void> released = hold.releaseAsync();
                Fixtures.awaitLock(node, lock.names().get(0), 0, 0);
                node.reconnect();
                released.get();
            }
        }
        awaitMessage("\"plain\": the session was lost");
        assertEquals(List.of(), MESSAGES.stream().filter(text -> text.contains("\"run\": the session")).toList());
    }

    @Test
    void requestForTheLastSlotOfItsOwnThread(LockdNode node, LockdClient client) throws Exception {
        node.otherClient().getSemaphore("contended", 2).acquire();
        for (NamedLock lock : List.of(client.getSemaphore("contended", 2), client.getSemaphore("own", 1))) {
            Fixtures.Background.start(() -> List.of(lock.acquire(), lock.acquire()));
            Fixtures.await(() -> client.inspect(lock.names().get(0)).filter(i -> !i.waiters().isEmpty()).isPresent());
        }
        awaitMessage("waits for itself: it has requested \"own\"");
    }

    @Test
    void asynchronousRequestForItsOwnLock(LockdClient client) throws Exception {
        NamedLock lock = client.getLock("async");
        lock.withLock(hold -> {
            Future<?> next = lock.withLockAsync(CompletableFuture::completedFuture);
            awaitMessage("waits for itself if it awaits the result: it has requested \"async\"");
            next.cancel(true);
        });
    }

    @Test
    void briefRequestBehindAReturnedFuture(LockdClient client) throws Exception {
        CompletableFuture<String> work = new CompletableFuture<>();
        NamedLock lock = client.getLock("brief");
        lock.callWithLock(hold -> work);
        long start = System.nanoTime();
        Fixtures.failure(NotAcquiredException.class, lock.maxWait(Duration.ofMillis(700)).acquireAsync());
        // On a stalled machine, the wait can be long enough for a correct warning.
        boolean wasLong = System.nanoTime() - start >= TimeUnit.SECONDS.toNanos(3);
        assertTrue(wasLong || MESSAGES.stream().noneMatch(message -> message.contains("waits for \"brief\"")));
        work.complete("done");
    }

    @Test
    void requestBehindAReturnedFuture(LockdClient client) throws Exception {
        CompletableFuture<String> work = new CompletableFuture<>();
        NamedLock lock = client.getLock("prolonged");
        lock.callWithLock(hold -> work);
        Future<?> next = lock.withLockAsync(CompletableFuture::completedFuture);
        awaitMessage("a request waits for \"prolonged\", which callWithLock keeps");
        work.complete("done");
        next.get();
    }

    @Test
    void shutdownNamesOnlyTheHandles(LockdClient client) throws Exception {
        Hold handle = client.getLock("handle").acquire();
        client.getLock("task").withLock(hold -> {
            Fixtures.Background.start(() -> client.shutdown(Fixtures.LONG));
            awaitMessage("shutdown is waiting for locks that are not released (\"handle\")");
        });
        handle.close();
    }

    @Test
    void failureOfALeaderAfterItsTerm(LockdClient client) throws Exception {
        assertThrows(ClientClosedException.class, () -> client.getElection("late").lead(term -> {
            client.close();
            throw new IOException("cleanup");
        }));
        awaitMessage("\"late\" failed after its term had ended: java.io.IOException: cleanup");
    }

    private static void awaitMessage(String text) throws Exception {
        Fixtures.await(() -> MESSAGES.stream().anyMatch(message -> message.contains(text)));
    }
}
