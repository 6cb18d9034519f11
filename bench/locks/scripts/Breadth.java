import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.lockd.BreakOptions;
import io.github.lockd.ErrorCode;
import io.github.lockd.EventStream;
import io.github.lockd.Hold;
import io.github.lockd.Leader;
import io.github.lockd.Lease;
import io.github.lockd.LockEvent;
import io.github.lockd.LockInfo;
import io.github.lockd.LockLostException;
import io.github.lockd.LockdClient;
import io.github.lockd.LockdClientBuilder;
import io.github.lockd.NamedLock;
import io.github.lockd.PoolConfig;
import io.github.lockd.RejectedException;
import io.github.lockd.TokenStatus;
import io.github.lockd.Value;
import io.github.lockd.Watch;
import io.github.lockd.guard.FencingToken;
import io.github.lockd.guard.Gate;
import io.github.lockd.guard.Holders;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;

/**
 * A worker that runs the operations of the breadth benchmark with the Java client.
 *
 * <p>worker.go defines its input and output, breadth_operations.go the operations, and
 * breadth_fixture.go the locks that they find. All durations in the input are in nanoseconds.
 */
public final class Breadth {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final String BUSY = "bench/busy";
    private static final int SLOTS = 100_000;
    private static final int POOL_SIZE = 8;
    private static final String SCHEDULE = "@yearly UTC";
    private static final Duration TTL = Duration.ofMinutes(10);
    private static final Duration SHORT_DELAY = Duration.ofMillis(10);
    private static final Value VALUE = Value.of("10.0.0.8:8080");
    private static final String TRACE_PARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    private final LockdClientBuilder builder;
    private final LockdClient client;
    private final long token;
    private final int crowd;
    private final Map<String, Lane> lanes = new HashMap<>();
    private final ExecutorService threads = Executors.newCachedThreadPool();

    /** Runs an operation once, and checks its result. */
    private interface Action {
        void run(Lane lane) throws Exception;
    }

    /** A lock name of one operation, and the state that the operation keeps between its runs. */
    private static final class Lane {
        private final String name;
        private final List<Hold> holds = new ArrayList<>();
        private int runs;
        private Lease lease;
        private EventStream<LockEvent> events;

        Lane(String name) {
            this.name = name;
        }

        String newName() {
            runs++;
            return name + "-" + runs;
        }
    }

    private Breadth(JsonNode job) {
        builder = LockdClient.builder().endpoints(job.get("Endpoints").get(0).asText()).ttl(TTL);
        if (job.get("Traced").asBoolean()) {
            builder.tracer(() -> TRACE_PARENT); // an adapter that discards the spans
        }
        client = builder.build();
        token = job.get("Fixture").get("Token").asLong();
        crowd = job.get("Fixture").get("Crowd").asInt();
    }

    public static void main(String[] args) {
        try {
            BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
            Breadth worker = new Breadth(JSON.readTree(input.readLine()));
            System.out.println("{}");
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                System.out.println(JSON.writeValueAsString(Map.of("Grants", worker.run(JSON.readTree(line)))));
            }
        } catch (Exception e) {
            e.printStackTrace();
        }
        System.exit(1); // the other threads would keep the process alive
    }

    /** Runs the tasks of a step, and returns the number of runs of each. */
    private List<Long> run(JsonNode step) throws Exception {
        String operation = step.get("Operation").asText();
        Action action = action(operation);
        long minCount = step.get("Count").asLong();
        long window = step.get("Window").asLong();
        long start = System.nanoTime();
        List<Callable<Long>> tasks = new ArrayList<>();
        for (int i = 0; i < step.get("Tasks").asInt(); i++) {
            String name = "bench/" + ProcessHandle.current().pid() + "-" + operation + "-";
            Lane lane = lanes.computeIfAbsent(name + i % step.get("Lanes").asInt(), Lane::new);
            tasks.add(() -> {
                long count = 0;
                while (count < minCount || System.nanoTime() - start < window) {
                    action.run(lane);
                    count++;
                }
                return count;
            });
        }
        List<Long> counts = new ArrayList<>();
        for (Future<Long> task : threads.invokeAll(tasks)) {
            counts.add(task.get());
        }
        return counts;
    }

    private Action action(String operation) {
        return switch (operation) {
            case "keep" -> lane -> lane.holds.add(client.getLock(lane.newName()).acquire());
            case "pair", "traced", "handover" -> lane -> pair(lock(lane));
            case "block" -> lane -> block(lock(lane));
            case "background" -> lane -> pair(lock(lane).backgroundRelease());
            case "time-limit" -> lane -> block(lock(lane).atMost(Duration.ofHours(1)));
            case "connect" -> this::connect;
            case "refused" -> lane -> expect(client.getLock(BUSY).tryAcquire().isEmpty());
            case "wait-timeout" -> lane -> waitBriefly(client.getLock(BUSY));
            case "priority" -> lane -> waitBriefly(client.getLock(BUSY).priority(1));
            case "min-hold" -> lane -> block(client.getLock(lane.newName()).minHold(SHORT_DELAY));
            case "successor" -> this::handOver;
            case "shared" -> lane -> pair(client.getLock("readers").shared());
            case "semaphore" -> lane -> pair(client.getSemaphore("semaphore", SLOTS));
            case "several" -> lane ->
                    pair(client.getLock(lane.name + "-a", lane.name + "-b", lane.name + "-c", lane.name + "-d"));
            case "nested" -> lane -> lock(lane).withLock(hold -> block(client.getLock(lane.name + "-inner")));
            case "reentered" -> lane -> lock(lane).reentrant().withLock(hold -> block(lock(lane).reentrant()));
            case "set-value" -> lane -> ownHold(lane).setValue(VALUE);
            case "break" -> this::breakLock;
            case "lease" -> lane -> lock(lane).lease(TTL).release();
            case "lease-delay" -> lane -> client.getLock(lane.newName()).lease(TTL).releaseAfter(SHORT_DELAY);
            case "lease-renew" -> lane -> ownLease(lane).renew(TTL);
            case "lease-value" -> lane -> ownLease(lane).setValue(VALUE);
            case "lease-take" -> lane -> lane.lease = client.takeLease(ownLease(lane).ref(), TTL);
            case "election" -> lane -> client.getElection(lane.name).lead(Hold::check);
            case "pool-item" -> lane -> pair(client.getLock("pool").anyItem());
            case "pool-set" -> this::setPool;
            case "shard" -> this::runShard;
            case "job-run" -> lane -> expect(client.runOnce(lane.newName(), SCHEDULE).run(Hold::check));
            case "job-skipped" -> lane -> expect(!client.runOnce("jobs/0", SCHEDULE).run(Hold::check));
            default -> readAction(operation);
        };
    }

    private Action readAction(String operation) {
        Gate gate = new Gate(client);
        Holders holders = new Holders(client, "semaphore");
        return switch (operation) {
            case "leader" -> lane -> expectLeader(client.getElection(BUSY).leader());
            case "observe" -> lane -> observe();
            case "get" -> lane -> expect(client.inspect(BUSY).orElseThrow().summary().waiterCount() == crowd);
            case "list" -> lane -> expect(client.list("listed/").size() == crowd);
            case "check-token" -> lane -> expect(client.checkToken(BUSY, token) == TokenStatus.VALID);
            case "guard-gate" -> lane -> gate.admit(BUSY, FencingToken.of(token));
            case "guard-holders" -> lane ->
                    client.getSemaphore("semaphore", SLOTS).withLock(hold -> holders.admit(FencingToken.of(hold)));
            case "watch-open" -> lane -> openWatch(BUSY).close();
            case "watch-event" -> this::watchPair;
            default -> throw new IllegalArgumentException("unknown operation " + operation);
        };
    }

    private static void expect(boolean isCorrect) {
        if (!isCorrect) {
            throw new IllegalStateException("unexpected result");
        }
    }

    private void expectLeader(Optional<Leader> leader) {
        expect(leader.orElseThrow().token() == token);
    }

    private NamedLock lock(Lane lane) {
        return client.getLock(lane.name);
    }

    private static void pair(NamedLock lock) throws InterruptedException {
        lock.acquire().close();
    }

    private static void block(NamedLock lock) throws InterruptedException {
        lock.withLock(hold -> {});
    }

    private static void waitBriefly(NamedLock lock) throws InterruptedException {
        expect(lock.tryAcquire(Duration.ofMillis(1)).isEmpty());
    }

    private Hold ownHold(Lane lane) throws InterruptedException {
        if (lane.holds.isEmpty()) {
            lane.holds.add(lock(lane).acquire());
        }
        return lane.holds.get(0);
    }

    private Lease ownLease(Lane lane) throws InterruptedException {
        if (lane.lease == null) {
            lane.lease = lock(lane).lease(TTL);
        }
        return lane.lease;
    }

    private void connect(Lane lane) throws InterruptedException {
        try (LockdClient other = builder.build()) {
            block(other.getLock(lane.name));
        }
    }

    private void handOver(Lane lane) throws InterruptedException {
        try (Hold hold = lock(lane).acquire()) {
            List<LockInfo.Waiter> waiters = client.inspect(lane.name).orElseThrow().waiters();
            expect(waiters.isEmpty() || hold.handOver(waiters.get(0), TTL));
        }
    }

    private void breakLock(Lane lane) throws Exception {
        Hold hold = lock(lane).acquire();
        CompletableFuture<LockLostException> loss = hold.onLoss();
        expect(client.breakLock(lane.name, hold.token(), BreakOptions.immediately("benchmark")));
        loss.get();
    }

    private void setPool(Lane lane) throws InterruptedException {
        client.setPool(lane.name, PoolConfig.of(POOL_SIZE));
        client.deletePool(lane.name);
    }

    private void runShard(Lane lane) throws InterruptedException {
        client.setPool(lane.name, PoolConfig.of(1).withSettle(SHORT_DELAY));
        try {
            client.runShards(lane.name, shard -> client.deletePool(lane.name));
            expect(false);
        } catch (RejectedException e) {
            expect(e.code() == ErrorCode.NO_POOL);
        }
    }

    private void observe() throws InterruptedException {
        try (EventStream<Optional<Leader>> leaders = client.getElection(BUSY).observe()) {
            expectLeader(leaders.take());
        }
    }

    private EventStream<LockEvent> openWatch(String name) throws InterruptedException {
        EventStream<LockEvent> events = client.watch(Watch.lock(name).withCurrentState());
        await(events, LockEvent.Kind.CURRENT);
        return events;
    }

    private void watchPair(Lane lane) throws InterruptedException {
        if (lane.events == null) {
            lane.events = openWatch(lane.name);
        }
        pair(lock(lane));
        await(lane.events, LockEvent.Kind.ENDED);
    }

    private static void await(EventStream<LockEvent> events, LockEvent.Kind kind) throws InterruptedException {
        LockEvent event = events.take();
        while (event.kind() != kind) {
            event = events.take();
        }
    }
}
