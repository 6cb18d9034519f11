package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Tests the behavior that the shared scenarios do not reach. */
@ExtendWith(LockdExtension.class)
class FeaturesTest {
    @Test
    void callersOfOneNameQueueInOrder(LockdNode node, LockdClient client) throws Exception {
        node.hold("a");
        client.getLock("b").backgroundRelease().withLock(hold -> node.disconnect());
        List<Value> calls = IntStream.range(0, 600).mapToObj(i -> Value.of("call " + i)).toList(); // above the window
        for (int i = 0; i < calls.size(); i++) {
            NamedLock lock = client.getLock("a").value(calls.get(i));
            // Only a request without a wait timeout could overtake the release.
            (i % 2 == 0 ? lock.maxWait(Fixtures.LONG) : lock).acquireAsync();
        }
        node.reconnect();
        Fixtures.awaitLock(node, "a", 1, calls.size());
        List<LockInfo.Waiter> queue = client.inspect("a").orElseThrow().waiters();
        assertEquals(calls, queue.stream().map(LockInfo.Waiter::value).toList());
    }

    @Test
    void runOnceNeitherRepeatsNorHidesAFailedRun(LockdNode node, LockdClient client) throws Exception {
        RunOnce job = client.runOnce("job", Fixtures.LONG);
        assertThrows(IOException.class, () -> job.run(hold -> {
            throw new IOException("the job has failed");
        }));
        assertThrows(MissedException.class, () -> job.run(hold -> assertTrue(false, "the job ran twice")));
        assertTrue(Fixtures.isFree(node, "job"));
    }

    @Test
    void minimumHoldKeepsItsResultAndIsNoLeader(LockdClient client) throws Exception {
        assertThrows(IOException.class, () -> client.getLock("job").minHold(Fixtures.LONG).withLock(hold -> {
            throw new IOException("the work has failed");
        }));
        LockInfo.Holder retained = client.inspect("job").orElseThrow().holders().get(0);
        assertEquals(WorkResult.of(WorkResult.Outcome.FAILED), retained.result());
        assertEquals(Optional.of(EndReason.RELEASED), retained.endReason());
        try (EventStream<Optional<Leader>> leaders = client.getElection("job").observe()) {
            assertEquals(Optional.empty(), leaders.take());
        }
    }

    @Test
    void runOnceDoesNotStartLate(LockdNode node, LockdClient client) {
        node.disconnect();
        RunOnce job = client.runOnce("job", Duration.ofMillis(100));
        assertThrows(UnavailableException.class, () -> job.run(hold -> {}));
        assertThrows(IllegalArgumentException.class, () -> job.timeout(Duration.ofMillis(100)));
    }

    /** The lost request could have been granted, so the client looks for a minimum hold to undo. */
    @Test
    void lostSessionKeepsTheMinimumHoldOfAnEarlierRun(LockdNode node) throws Exception {
        try (LockdClient client = node.clientBuilder().ttl(Fixtures.SHORT).build()) {
            NamedLock lock = client.getLock("job").minHold(Fixtures.LONG);
            long token = lock.callWithLock(Hold::token);
            client.getLock("witness").acquire();
            lock.acquireAsync();
            Fixtures.awaitLock(node, "job", 1, 1);
            node.disconnect();
            Fixtures.awaitLock(node, "witness", 0, 0);
            node.reconnect();
            Fixtures.awaitLock(node, "job", 1, 1);
            assertEquals(token, node.otherClient().inspect("job").orElseThrow().holders().get(0).token());
        }
    }

    @Test
    void tracerSuppliesTheContextAndReceivesSpans(LockdNode node) throws Exception {
        String traceId = "0af7651916cd43dd8448eb211c80319c";
        BlockingQueue<Tracer.Span> spans = new LinkedBlockingQueue<>();
        Tracer tracer = new Tracer() {
            @Override
            public String traceParent() {
                return "00-" + traceId + "-b7ad6b7169203331-01";
            }

            @Override
            public void export(Span span) {
                spans.add(span);
            }
        };
        try (LockdClient client = node.clientBuilder().tracer(tracer).build()) {
            client.getLock("a").withLock(hold ->
                    assertEquals(traceId, client.inspect("a").orElseThrow().holders().get(0).origin().traceId()));
            Set<String> exported = new HashSet<>();
            for (Tracer.Span span : List.of(spans.take(), spans.take())) {
                exported.add(span.name() + " " + span.outcome());
            }
            assertEquals(Set.of("lockd.lock.wait acquired", "lockd.lock.hold succeeded"), exported);

            try (Hold hold = client.getLock("b").acquire()) {
                assertEquals(Optional.empty(), spans.take().errorType());
                assertThrows(RejectedException.class, client.getLock("b").parent(hold)::acquire);
                assertEquals(Optional.of("invalid"), spans.take().errorType());
                hold.setResult(WorkResult.of(WorkResult.Outcome.FAILED));
            }
            assertEquals(Optional.of("failed"), spans.take().errorType());
        }
    }

    @Test
    void waitLinksToTheHoldThatBlockedIt(LockdNode node) throws Exception {
        String holderTrace = "00-" + "1a".repeat(16) + "-" + "2b".repeat(8) + "-01";
        Hold blocker = node.clientBuilder().tracer(() -> holderTrace).build().getLock("a").acquire();
        CompletableFuture<Tracer.Link> link = new CompletableFuture<>();
        node.clientBuilder().tracer(new Tracer() {
            @Override
            public String traceParent() {
                return holderTrace.replace('a', 'c');
            }

            @Override
            public void export(Span span, List<Link> links) {
                link.complete(links.get(0));
            }
        }).build().getLock("a").acquireAsync();
        Fixtures.awaitLock(node, "a", 1, 1);
        blocker.close();
        assertEquals(holderTrace, link.get().traceParent());
        assertEquals(blocker.token(), link.get().token());
    }

    @Test
    void errorOfATracerDoesNotFailARequest(LockdNode node) throws Exception {
        Tracer broken = () -> {
            throw new NoClassDefFoundError("thrown by a test");
        };
        try (LockdClient client = node.clientBuilder().tracer(broken).build()) {
            client.getLock("a").withLockAsync(CompletableFuture::completedFuture).get();
            assertTrue(Fixtures.isFree(node, "a"));
        }
    }

    @Test
    void deadlockNamesItsLocks(LockdNode node, LockdClient client) throws Exception {
        try (Hold mine = client.getLock("a").acquire(); Hold theirs = node.hold("b")) {
            node.otherClient().getLock("a").parent(theirs).acquireAsync().thenAccept(Hold::close);
            Fixtures.awaitLock(node, "a", 1, 1);
            RejectedException e = assertThrows(RejectedException.class, client.getLock("b").parent(mine)::acquire);
            assertEquals(ErrorCode.DEADLOCK, e.code());
            assertTrue(e.getMessage().contains("\"a\""), e.getMessage());
        }
    }

    @Test
    void holdOfSeveralNamesIsNotReentered(LockdClient client) throws Exception {
        try (Hold both = client.getLock("a", "b").acquire()) {
            NamedLock part = client.getLock("a").reentrant(both);
            assertEquals(ErrorCode.ALREADY_HELD, assertThrows(RejectedException.class, part::acquire).code());
        }
    }

    @Test
    void largestValuesRoundTrip(LockdClient client) throws Exception {
        byte[] bytes = new byte[65_536];
        new Random(1).nextBytes(bytes);
        String name = "\u00e9".repeat(256);
        try (Hold hold = client.getLock(name).value(Value.of(bytes)).acquire()) {
            assertArrayEquals(bytes, client.inspect(name).orElseThrow().holders().get(0).value().bytes());
            List<Long> tokens = new ArrayList<>(Collections.nCopies(2500, hold.token() + 1));
            tokens.add(hold.token());
            assertEquals(List.of(hold.token()), client.validTokens(name, tokens));
        }
    }

    @Test
    void invalidArgumentsFailBeforeAnyRequest(LockdClient client) {
        NamedLock lock = client.getLock("a");
        List<Runnable> calls = List.of(
                () -> client.getLock(""),
                () -> client.getLock("a\ud800"),
                () -> client.getLock("x".repeat(513)),
                () -> client.getLock("a", "b", "a"),
                () -> client.getSemaphore("a", 0),
                () -> client.getSemaphore("a", 2).slotCount(3),
                () -> client.getSemaphore("a", 2).shared(),
                () -> lock.priority(101),
                () -> lock.maxWait(Duration.ofSeconds(Long.MAX_VALUE)),
                () -> lock.leaseAsync(Duration.ZERO),
                () -> lock.backgroundRelease().leaseAsync(Fixtures.LONG),
                () -> Value.of(new byte[65_537]),
                () -> WorkResult.unknown().withExitCode(1),
                () -> LeaseRef.parse("a.1.b"),
                () -> Watch.lock("a").after("yesterday"));
        for (int i = 0; i < calls.size(); i++) {
            assertThrows(IllegalArgumentException.class, calls.get(i)::run, "call " + i);
        }
        String message = assertThrows(IllegalArgumentException.class, () -> client.getLock("\u001b[2J")).getMessage();
        assertFalse(message.contains("\u001b"), message);
    }
}
