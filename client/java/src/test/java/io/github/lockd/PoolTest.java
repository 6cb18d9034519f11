package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Tests the parts of pools that the shared scenarios do not cover. */
@ExtendWith(LockdExtension.class)
class PoolTest {
    private static final Duration SETTLE = Duration.ofMillis(50);

    private static Fixtures.Background<Void> startMember(LockdClient client, ShardOptions options, HoldTask<?> task) {
        return Fixtures.Background.start(() -> {
            client.runShards("p", options, task);
            return null;
        });
    }

    @Test
    void itemIsAnOrdinaryLock(LockdClient client) throws Exception {
        client.setPool("p", PoolConfig.of(2));
        NamedLock any = client.getLock("p").anyItem();
        any.withLock(outer -> any.withLock(inner -> {
            assertEquals(List.of("p/0"), outer.names());
            assertEquals("1 of 2", inner.item() + " of " + inner.poolCount());
            assertTrue(any.tryAcquire().isEmpty());
            NamedLock item = client.getLock("p/0");
            assertEquals(ErrorCode.ALREADY_HELD, assertThrows(RejectedException.class, item::acquire).code());
            assertEquals(outer.token(), item.reentrant().<Long, RuntimeException>callWithLock(Hold::token));
        }));
        LeaseRef lease = any.lease(Fixtures.LONG).ref();
        assertEquals("p/0", lease.name());
        client.releaseLease(lease);
    }

    @Test
    void optionsThatAPoolCannotHonorAreRejected(LockdClient client) {
        NamedLock any = client.getLock("p").anyItem();
        for (NamedLock lock : List.of(any.shared(), any.minHold(SETTLE), any.reentrant(), any.every("5m"),
                any.attempts(1), any.retryFailed(), any.expectEvery(Fixtures.LONG), any.prepare(() -> {}),
                client.getLock("p", "q").anyItem(), client.getSemaphore("p", 2).anyItem())) {
            assertThrows(IllegalArgumentException.class, lock::acquire);
            assertThrows(IllegalArgumentException.class, () -> lock.lease(Fixtures.LONG));
        }
        assertThrows(IllegalArgumentException.class, any::asLock);
    }

    @Test
    void definitionHasLimits(LockdNode node, LockdClient client) throws Exception {
        List<String> items = IntStream.range(0, 20_481).mapToObj(i -> Integer.toString(10_000 + i)).toList();
        assertThrows(IllegalArgumentException.class, () -> PoolConfig.of(items));
        client.setPool("p", PoolConfig.of(items.subList(1, items.size())));
        assertThrows(IllegalArgumentException.class, () -> PoolConfig.of(100_001));
        assertThrows(IllegalArgumentException.class, () -> PoolConfig.of(1).withSettle(Duration.ofMillis(1)));
        node.hold("lock");
        assertEquals(ErrorCode.WRONG_KIND,
                assertThrows(RejectedException.class, () -> client.setPool("lock", PoolConfig.of(1))).code());
    }

    @Test
    void movingShardIsKeptUntilItsTaskEnds(LockdNode node, LockdClient client) throws Exception {
        client.setPool("p", PoolConfig.of(List.of("old")).withSettle(SETTLE));
        CompletableFuture<LockLostException> signal = new CompletableFuture<>();
        CompletableFuture<Void> finish = new CompletableFuture<>();
        startMember(client, ShardOptions.DEFAULT, shard -> {
            assertThrows(InterruptedException.class, () -> {
                node.otherClient().setPool("p", PoolConfig.of(List.of("new")).withSettle(SETTLE));
                Fixtures.sleepUntilInterrupted();
            });
            signal.complete(assertThrows(LockLostException.class, shard::check));
            finish.get();
        });
        try {
            assertEquals(LockLostException.Reason.YIELDED, signal.get().reason());
            Fixtures.assertKept(node, "p/old");
        } finally {
            finish.complete(null);
        }
        assertEquals(WorkResult.Outcome.INTERRUPTED, Fixtures.previousOutcome(node, "p/old"));
    }

    @Test
    void thousandShardsRunAtOnceAndNeverOverlap(LockdNode node, LockdClient client) throws Exception {
        client.setPool("p", PoolConfig.of(1000).withSettle(SETTLE));
        Set<String> running = ConcurrentHashMap.newKeySet();
        AtomicInteger overlaps = new AtomicInteger();
        HoldTask<RuntimeException> task = shard -> {
            overlaps.addAndGet(running.add(shard.item()) ? 0 : 1);
            try {
                Fixtures.sleepUntilInterrupted();
            } finally {
                running.remove(shard.item());
            }
        };
        Future<Void> first = startMember(client, ShardOptions.DEFAULT, task);
        Fixtures.await(() -> running.size() == 1000);
        Fixtures.Background<Void> second = startMember(node.otherClient(), ShardOptions.DEFAULT, task);
        Fixtures.await(() -> shardCounts(client).equals(List.of(500, 500)));

        assertTrue(client.shutdown());
        first.get();
        Fixtures.await(() -> shardCounts(node.otherClient()).equals(List.of(1000)) && running.size() == 1000);

        second.interrupt();
        Fixtures.failure(InterruptedException.class, second);
        assertEquals(Set.of(), running);
        assertEquals(List.of(), shardCounts(node.otherClient()));
        assertEquals(0, overlaps.get());
    }

    private static List<Integer> shardCounts(LockdClient client) throws InterruptedException {
        return client.inspect("p").orElseThrow().holders().stream().map(LockInfo.Holder::shards).toList();
    }

    @Test
    void failureAndTimeLimitRestartTheShard(LockdClient client) throws Exception {
        client.setPool("p", PoolConfig.of(1).withSettle(SETTLE));
        BlockingQueue<Hold> started = new LinkedBlockingQueue<>();
        AtomicInteger runs = new AtomicInteger();
        startMember(client, ShardOptions.DEFAULT.withAtMost(Fixtures.SHORT), shard -> {
            started.add(shard);
            if (runs.incrementAndGet() == 1) {
                throw new IOException("failure");
            }
            Fixtures.sleepUntilInterrupted();
        });
        started.take();
        Hold second = started.take();
        assertEquals(WorkResult.Outcome.FAILED, second.previous().result().outcome());
        assertInstanceOf(TimeLimitException.class, second.onLoss().get());
        assertEquals(WorkResult.Outcome.INTERRUPTED, started.take().previous().result().outcome());
    }

    @Test
    void closeStopsTheShardsAndFailsTheCall(LockdNode node, LockdClient client) throws Exception {
        client.setPool("p", PoolConfig.of(1).withSettle(SETTLE));
        CompletableFuture<Hold> started = new CompletableFuture<>();
        Future<Void> member = startMember(client, ShardOptions.DEFAULT, shard -> {
            started.complete(shard);
            Fixtures.sleepUntilInterrupted();
        });
        Hold shard = started.get();
        client.close();
        Fixtures.failure(ClientClosedException.class, member);
        assertFalse(shard.isHeld());
        assertTrue(Fixtures.isFree(node, "p/0"));
        assertTrue(Fixtures.isFree(node, "p"));
    }
}
