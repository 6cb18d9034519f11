package io.github.lockd.guard;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

class GateTest {
    private static final FencingToken OLD = FencingToken.of(9);
    private static final FencingToken NEW = FencingToken.of(10);

    private final Gate gate = new Gate(FakeCluster.ALL_VALID.client());

    /** Starts a task on a new thread, and returns the thread once it waits or has ended. */
    private static Thread startUntilBlocked(Runnable task) throws InterruptedException {
        Thread thread = new Thread(task);
        thread.setDaemon(true);
        thread.start();
        while (thread.isAlive() && thread.getState() != Thread.State.TIMED_WAITING) {
            thread.join(1);
        }
        return thread;
    }

    private static Future<?> enqueue(Runnable action) throws InterruptedException {
        FutureTask<?> task = new FutureTask<>(action, null);
        startUntilBlocked(task);
        return task;
    }

    private void assertBusy(String resource) {
        FencingException e = assertThrows(FencingException.class, () -> gate.enter(resource, NEW, Duration.ZERO));
        assertEquals(503, e.httpStatus());
    }

    @AfterEach
    void finishedRequestsLeaveNoQueue() {
        assertEquals(0, gate.busyResources());
    }

    @Test
    void rejectsTokensBelowTheFence() {
        gate.admit("a", OLD);
        gate.admit("a", NEW);
        gate.admit("a", NEW);
        gate.admit("b", OLD);
        StaleTokenException e = assertThrows(StaleTokenException.class, () -> gate.admit("a", OLD));
        assertEquals("stale token: 9 is below the fence of \"a\" (10)", e.getMessage());
        assertEquals(412, e.httpStatus());
        assertThrows(StaleTokenException.class, () -> gate.enter("a", OLD));
    }

    @Test
    void readersShareAFloorThatNeverDecreases() {
        gate.admit("a", FencingToken.of(7, 5));
        gate.admit("a", FencingToken.of(6, 5));
        gate.admit("a", FencingToken.of(8, 1));
        assertThrows(StaleTokenException.class, () -> gate.admit("a", FencingToken.of(4)));
    }

    @Test
    void limitsItsFences() {
        for (int i = 0; i <= 100_000; i++) {
            gate.admit(Integer.toString(i), NEW);
        }
        gate.admit("0", OLD);
    }

    @Test
    void invalidNameIsABadRequest() {
        assertEquals(400, assertThrows(FencingException.class, () -> gate.enter("", NEW)).httpStatus());
    }

    @Test
    void forgetsOneFence() {
        gate.admit("a", NEW);
        gate.admit("b", NEW);
        gate.forget("a");
        gate.admit("a", OLD);
        assertThrows(StaleTokenException.class, () -> gate.admit("b", OLD));
    }

    @Test
    void checksWaitersInOrderWhenTheyEnter() throws Exception {
        Gate.Permit first = gate.enter("a", OLD);
        Future<?> successor = enqueue(() -> gate.enter("a", NEW).close());
        Future<?> late = enqueue(() -> gate.enter("a", OLD).close());
        gate.enter("b", NEW).close();
        assertFalse(successor.isDone());
        assertFalse(late.isDone());
        first.close();
        successor.get();
        assertInstanceOf(StaleTokenException.class, assertThrows(ExecutionException.class, late::get).getCause());
    }

    @Test
    void timeoutLeavesThePermitAndTheFence() {
        Gate.Permit permit = gate.enter("a", OLD);
        assertBusy("a");
        assertBusy("a");
        permit.close();
        gate.enter("a", OLD, Duration.ZERO).close();
    }

    @Test
    void interruptEndsTheWaitAndIsPreserved() throws Exception {
        Gate.Permit permit = gate.enter("a", OLD);
        FutureTask<Boolean> waiter = new FutureTask<>(() -> {
            assertEquals(503, assertThrows(FencingException.class, () -> gate.enter("a", NEW)).httpStatus());
            return Thread.interrupted();
        });
        startUntilBlocked(waiter).interrupt();
        assertTrue(waiter.get());
        assertBusy("a");
        permit.close();
        gate.admit("a", OLD);
    }

    @Test
    void anyThreadClosesAPermitOnlyOnce() throws Exception {
        Gate.Permit first = gate.enter("a", OLD);
        FutureTask<Gate.Permit> second = new FutureTask<>(() -> gate.enter("a", NEW));
        startUntilBlocked(second);
        first.close();
        first.close();
        Gate.Permit permit = second.get();
        assertBusy("a");
        permit.close();
    }

    @Test
    void concurrentRequestsNeverOverlap() throws Exception {
        AtomicInteger inside = new AtomicInteger();
        AtomicInteger tokens = new AtomicInteger();
        List<Long> admitted = new ArrayList<>();
        Runnable requests = () -> {
            for (int i = 0; i < 500; i++) {
                FencingToken token = FencingToken.of(tokens.incrementAndGet());
                Gate.Permit permit;
                try {
                    permit = i % 2 == 0 ? gate.enter("a", token) : gate.enter("a", token, Duration.ZERO);
                } catch (FencingException e) {
                    continue;
                }
                try (permit) {
                    assertEquals(1, inside.incrementAndGet());
                    admitted.add(token.value());
                    inside.decrementAndGet();
                }
            }
        };
        List<FutureTask<?>> tasks = new ArrayList<>();
        Gate.Permit start = gate.enter("a", FencingToken.of(0));
        for (int i = 0; i < 4; i++) {
            tasks.add(new FutureTask<>(requests, null));
            startUntilBlocked(tasks.get(i));
        }
        start.close();
        for (FutureTask<?> task : tasks) {
            task.get();
        }
        assertFalse(admitted.isEmpty());
        assertEquals(admitted.stream().sorted().toList(), admitted);
    }
}
