package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdNode;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;

/**
 * Combines every way to acquire and give up a lock with outages, session losses and a shutdown. The
 * seeds come from LOCKD_SEED and LOCKD_SEEDS. They fix the operations, but not their interleaving.
 */
class RandomWorkloadTest {
    private static final int WORKERS = 8;
    private static final int STEPS = 60;
    private static final Duration FRAGILE_TTL = Duration.ofSeconds(1);
    private static final List<String> NAMES = List.of("a", "b", "c");

    @Test
    void holdsNeverOverlapOrLeak() throws Exception {
        int first = Integer.parseInt(System.getenv().getOrDefault("LOCKD_SEED", "1"));
        int count = Integer.parseInt(System.getenv().getOrDefault("LOCKD_SEEDS", "1"));
        for (int seed = first; seed < first + count; seed++) {
            try (LockdNode node = LockdNode.start();
                    LockdClient steady = node.clientBuilder().ttl(Fixtures.LONG).timeout(Fixtures.LONG).build();
                    LockdClient fragile = node.clientBuilder().ttl(FRAGILE_TTL).timeout(Fixtures.LONG).build()) {
                new Workload(seed).run(node, List.of(steady, fragile, node.otherClient()));
            }
        }
    }

    private static final class Workload {
        private final int seed;
        private final Random faults;
        /** The latest holds of each name. */
        private final Map<String, List<Grant>> grants = new HashMap<>();
        private final List<String> violations = new CopyOnWriteArrayList<>();
        private final AtomicInteger granted = new AtomicInteger();

        Workload(int seed) {
            this.seed = seed;
            faults = new Random(seed);
        }

        void run(LockdNode node, List<LockdClient> clients) throws Exception {
            List<Fixtures.Background<Void>> workers = new ArrayList<>();
            for (int i = 0; i < WORKERS; i++) {
                Random random = new Random(faults.nextLong());
                LockdClient client = clients.get(i % clients.size());
                workers.add(Fixtures.Background.start(() -> work(client, random, true)));
            }
            LockdClient leaving = node.clientBuilder().ttl(Fixtures.LONG).timeout(Fixtures.LONG).build();
            Random ofLeaving = new Random(faults.nextLong());
            int lifetime = faults.nextInt(500);
            workers.add(Fixtures.Background.start(() -> work(leaving, ofLeaving, false)));
            workers.add(Fixtures.Background.start(() -> {
                Thread.sleep(lifetime);
                leaving.shutdown(Duration.ofMillis(lifetime % 3));
                return null;
            }));
            for (int round = 0; !workers.stream().allMatch(Future::isDone); round++) {
                Thread.sleep(faults.nextInt(10));
                workers.get(faults.nextInt(WORKERS)).interrupt();
                if (round % 40 == 20) {
                    node.disconnect();
                    Thread.sleep(round == 60 ? FRAGILE_TTL.toMillis() : faults.nextInt(20));
                    node.reconnect();
                }
            }
            for (Future<Void> worker : workers) {
                worker.get();
            }
            for (String name : NAMES) { // a leaked lock or lease outlasts this wait
                assertDoesNotThrow(() -> node.hold(name, lock -> lock.maxWait(Duration.ofSeconds(30))).close(),
                        "seed " + seed);
            }
            assertEquals(List.of(), violations, "seed " + seed);
            assertTrue(granted.get() > 0);
        }

        /** A client that shuts down must take no leases, which would outlive it. */
        private Void work(LockdClient client, Random random, boolean takesLeases) {
            for (int i = 0; i < STEPS; i++) {
                try {
                    step(client, random, takesLeases);
                } catch (InterruptedException | LockLostException | NotAcquiredException | UnavailableException
                        | ClientClosedException e) {
                    continue; // the faults cause these
                }
            }
            return null;
        }

        private void step(LockdClient client, Random random, boolean takesLeases) throws InterruptedException {
            int first = random.nextInt(NAMES.size());
            boolean isShared = random.nextInt(4) == 0;
            NamedLock lock = random.nextInt(4) == 0
                    ? client.getLock(NAMES.get(first), NAMES.get((first + 1) % NAMES.size()))
                    : client.getLock(NAMES.get(first));
            lock = (isShared ? lock.shared() : lock).priority(random.nextInt(8) / 7);
            lock = random.nextInt(4) == 0 ? lock.maxWait(Duration.ofMillis(random.nextInt(5))) : lock;
            lock = random.nextInt(6) == 0 ? lock.timeout(Duration.ofMillis(random.nextInt(20))) : lock;
            lock = random.nextInt(6) == 0 ? lock.expectEvery(Fixtures.LONG) : lock;
            NamedLock held = random.nextBoolean() ? lock.backgroundRelease() : lock;
            held = random.nextInt(4) == 0 ? held.atMost(Duration.ofNanos(1 + random.nextInt(2_000_000))) : held;
            if (!isShared && lock.names().size() == 1 && random.nextInt(4) == 0) {
                held = held.retryFailed().minHold(Duration.ofMillis(1));
            }
            Consumer<Hold> use = hold -> record(hold, isShared);
            int patience = random.nextInt(5000);
            switch (random.nextInt(takesLeases ? 7 : 5)) {
                case 0 -> held.withLock(use::accept);
                case 1 -> held.minHold(Duration.ofMillis(1)).withLock(use::accept);
                case 2 -> abandon(held.callWithLock(hold -> CompletableFuture.runAsync(() -> use.accept(hold))),
                        patience);
                case 3 -> useView(held.asLock(), use);
                case 5 -> useLease(client, lock.lease(Fixtures.LONG), use);
                case 6 -> abandon(lock.leaseAsync(Fixtures.LONG).thenAccept(use.andThen(Hold::close)), patience);
                default -> abandon(held.withLockAsync(hold -> CompletableFuture.runAsync(() -> use.accept(hold))),
                        patience);
            }
        }

        private static void useLease(LockdClient client, Lease lease, Consumer<Hold> use) throws InterruptedException {
            try (lease) {
                use.accept(lease);
                client.renewLease(lease.ref(), Fixtures.LONG);
            }
        }

        private static void useView(FencedLock lock, Consumer<Hold> use) throws InterruptedException {
            lock.lockInterruptibly();
            try {
                use.accept(lock.hold());
            } finally {
                lock.unlock();
            }
        }

        private static void abandon(CompletableFuture<?> future, int micros) {
            future.orTimeout(micros, TimeUnit.MICROSECONDS).exceptionally(error -> null).join();
        }

        /** Checks that no conflicting hold is valid together with this one. */
        private void record(Hold hold, boolean isShared) {
            granted.incrementAndGet();
            synchronized (grants) {
                for (String name : hold.names()) {
                    List<Grant> others = grants.computeIfAbsent(name, key -> new ArrayList<>());
                    others.removeIf(other -> !other.hold.isHeld());
                    if (others.stream().anyMatch(other -> !(other.isShared && isShared)) && hold.isHeld()) {
                        violations.add(hold + " overlaps " + others);
                    }
                    others.add(new Grant(hold, isShared));
                }
            }
            hold.progress();
            LockSupport.parkNanos(500_000);
        }
    }

    private record Grant(Hold hold, boolean isShared) {}
}
