package io.github.lockd.conformance;

import io.github.lockd.BreakOptions;
import io.github.lockd.Election;
import io.github.lockd.ErrorKind;
import io.github.lockd.EventStream;
import io.github.lockd.Hold;
import io.github.lockd.Leader;
import io.github.lockd.Lease;
import io.github.lockd.LeaseRef;
import io.github.lockd.Liveness;
import io.github.lockd.LockEvent;
import io.github.lockd.LockInfo;
import io.github.lockd.LockLostException;
import io.github.lockd.LockdClient;
import io.github.lockd.LockdClientBuilder;
import io.github.lockd.NamedLock;
import io.github.lockd.NodePreference;
import io.github.lockd.NotAcquiredException;
import io.github.lockd.PoolConfig;
import io.github.lockd.ReadOption;
import io.github.lockd.ShardOptions;
import io.github.lockd.TestThreads;
import io.github.lockd.UnavailableException;
import io.github.lockd.Value;
import io.github.lockd.Watch;
import io.github.lockd.WorkResult;
import io.github.lockd.internal.util.InvalidArgumentException;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import java.util.concurrent.ThreadFactory;
import java.util.stream.Stream;

/** Runs the shared client scenarios. The protocol is documented in internal/test/clients/doc.go. */
public final class Driver {
    private final Map<Long, Thread> threads = new ConcurrentHashMap<>();
    private final Map<Long, Hold> holds = new ConcurrentHashMap<>();
    private final Map<Long, LeaseRef> refs = new ConcurrentHashMap<>();
    private final Map<TaskKey, CompletableFuture<Line>> finishes = new ConcurrentHashMap<>();
    private volatile LockdClient client;
    private volatile Hooks hooks;

    private Driver() {}

    public static void main(String[] args) throws IOException {
        Driver driver = new Driver();
        ThreadFactory factory = TestThreads.factory();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String text = in.readLine(); text != null; text = in.readLine()) {
            Line request = Line.parse(text);
            Thread thread = factory.newThread(() -> driver.respond(request));
            driver.threads.put(request.number("id"), thread);
            thread.start();
        }
    }

    private void respond(Line request) {
        Line response = request.response();
        try {
            handle(request, response);
        } catch (InterruptedException e) {
            response.put("error", "cancelled");
        } catch (RuntimeException e) {
            String op = request.text("op");
            boolean isLease = op.equals("lease") || refs.containsKey(request.number("of"));
            response.putError(e, isLease && !request.has("parent"));
            // The deadline is the only limit of these waits.
            if (op.equals("work") && (e instanceof NotAcquiredException || e instanceof UnavailableException)) {
                response.put("error", "deadline");
            }
        }
        if (request.text("op").equals("renew") && holds.containsKey(request.number("of"))) {
            response.putBreak(holds.get(request.number("of")).pendingBreak());
        }
        response.write();
    }

    private void handle(Line request, Line response) throws InterruptedException {
        String name = request.text("name");
        long of = request.number("of");
        Hold hold = holds.get(of);
        switch (request.text("op")) {
            case "connect" -> connect(request);
            case "block" -> hooks.arm(request);
            case "close" -> client.close();
            case "lock" -> track(request, response, lock(request).acquire());
            case "shutdown" -> response.put("drained", client.shutdown(request.millis("wait_ms")));
            case "exit" -> exit();
            case "with" -> with(request);
            case "work" -> work(request);
            case "burst" -> burst(request, response);
            case "elect" -> elect(request);
            case "finish" -> finishOf(new TaskKey(of, request.number("token"))).complete(request);
            case "campaign" -> track(request, response, election(request).campaign());
            case "lead" -> lead(request);
            case "nominate" -> hold.nominate(waiter(request));
            case "hand_over" -> handOver(request, hold);
            case "break" -> breakLock(request, response);
            case "lease" -> track(request, response, lock(request).lease(request.millis("ttl_ms")));
            case "adopt" -> refs.put(request.number("id"), LeaseRef.parse(request.text("ref")));
            case "renew" -> response.put("floor", renew(of, request.millis("ttl_ms")).floor());
            case "take" -> track(request, response, client.takeLease(refs.get(of), request.millis("ttl_ms")));
            case "held" -> response.put("held", hold.isHeld()).put("valid", !hold.validFor().isZero());
            case "progress" -> hold.progress();
            case "set_value" -> setValue(of, Value.of(request.text("value")));
            case "release" -> release(request, hold);
            case "dispose" -> hold.close();
            case "cancel" -> threads.get(of).interrupt();
            case "set_pool" -> client.setPool(name, new PoolConfig((int) request.number("count"),
                    request.has("names") ? request.texts("names") : List.of(), request.millis("settle_ms")));
            case "delete_pool" -> client.deletePool(name);
            case "shards" -> shards(request);
            case "check" -> response.put("validity", client.checkToken(name, request.number("token")));
            case "leader" -> response.putLeader(client.getElection(name).leader());
            case "holder" -> describeHolder(request, response);
            case "waiters" -> client.inspect(name).map(LockInfo::waiters).orElse(List.of()).forEach(waiter ->
                    request.event("item").put("identity", waiter.origin().identity())
                            .put("priority", waiter.priority()).put("value", waiter.value().text()).write());
            case "list" -> client.list(name).forEach(lock -> request.event("item").put("name", lock.name())
                    .put("holders", lock.holderCount()).put("waiting", lock.waiterCount()).write());
            case "observe" -> observe(request);
            case "watch" -> watch(request);
            default -> throw new IllegalStateException("unknown operation");
        }
    }

    private void connect(Line request) {
        LockdClientBuilder builder = LockdClient.builder().endpoints(request.texts("endpoints"))
                .ttl(request.millis("ttl_ms")).timeout(Duration.ofMinutes(2));
        if (request.has("timeout_ms")) {
            builder.timeout(request.millis("timeout_ms"));
        }
        request.ifText("identity", builder::identity);
        request.ifText("program", builder::program);
        request.ifText("credential", builder::credential);
        request.ifText("insecure", text -> builder.insecure(Boolean.parseBoolean(text)));
        request.ifText("prefer", text -> builder.prefer(NodePreference.valueOf(text.toUpperCase(Locale.ROOT))));
        request.ifText("ca_file", file -> builder.caFile(Path.of(file)));
        request.ifText("cert_file", file -> builder.certFile(Path.of(file)));
        request.ifText("key_file", file -> builder.keyFile(Path.of(file)));
        request.ifText("credential_file", file -> builder.credentialFile(Path.of(file)));
        hooks = new Hooks(request, builder);
        client = builder.build();
    }

    private NamedLock lock(Line request) {
        List<String> names = request.has("names") ? request.texts("names") : List.of(request.text("name"));
        NamedLock lock = request.has("slots") ? client.getSemaphore(names.get(0), (int) request.number("slots"))
                : client.getLock(names.get(0), names.subList(1, names.size()).toArray(new String[0]));
        lock = lock.priority((int) request.number("priority")).value(Value.of(request.text("value")))
                .minHold(request.millis("at_least_ms")).lockDelay(request.millis("delay_ms"));
        lock = request.has("timeout_ms") ? lock.timeout(request.millis("timeout_ms")) : lock;
        lock = request.has("shared") ? lock.shared() : lock;
        lock = request.has("any") ? lock.anyItem() : lock;
        boolean hasSlotCount = request.has("count") && !request.text("op").equals("burst");
        lock = hasSlotCount ? lock.slotCount((int) request.number("count")) : lock;
        lock = request.has("wait_ms") ? lock.maxWait(request.millis("wait_ms")) : lock;
        lock = request.has("every") ? lock.every(request.text("every")) : lock;
        lock = request.has("attempts") ? lock.attempts((int) request.number("attempts")) : lock;
        lock = request.has("retry_failed") ? lock.retryFailed() : lock;
        lock = request.has("expect_every_ms") ? lock.expectEvery(request.millis("expect_every_ms")) : lock;
        lock = request.has("at_most_ms") ? lock.atMost(request.millis("at_most_ms")) : lock;
        lock = request.has("parent") ? lock.parent(holds.get(request.number("parent"))) : lock;
        lock = request.has("reentrant") ? lock.reentrant() : lock;
        lock = request.has("background") ? lock.backgroundRelease() : lock;
        return request.has("prepare") ? lock.prepare(() -> runUntilFinished(request, "nominated", 0)) : lock;
    }

    private Election election(Line request) {
        if (request.has("slots") || request.has("shared")) {
            throw new InvalidArgumentException("the API of an election has no such option");
        }
        Election election = client.getElection(request.text("name")).value(Value.of(request.text("value")))
                .priority((int) request.number("priority"));
        return request.has("at_most_ms") ? election.atMost(request.millis("at_most_ms")) : election;
    }

    private void track(Line request, Line response, Hold hold) {
        holds.put(request.number("id"), hold);
        if (hold instanceof Lease lease) {
            refs.put(request.number("id"), lease.ref());
            response.put("ref", lease.ref().encode());
        }
        hooks.addCallbacks(hold);
        hold.onLoss().thenAccept(loss -> request.event("lost").putError(loss, false).write());
        WorkResult previous = hold.previous().result();
        previous.exitCode().ifPresent(code -> response.put("previous_exit_code", code));
        response.putHold(hold).put("floor", hold.floor()).put("slot", hold.slot().orElse(0))
                .put("previous", hold.previous().endReason()).put("previous_outcome", previous.outcome());
    }

    private CompletableFuture<Line> finishOf(TaskKey task) {
        return finishes.computeIfAbsent(task, key -> new CompletableFuture<>());
    }

    private void runUntilFinished(Line request, String event, long token) {
        request.event(event).put("token", token).write();
        awaitFinish(new TaskKey(request.number("id"), 0));
    }

    private void awaitFinish(TaskKey task) {
        Line finish = finishOf(task).join();
        finishes.remove(task); // a leader's task can run again
        if (finish.has("fail")) {
            throw new IllegalStateException("text that must not be sent");
        } else if (finish.has("interrupt")) {
            throw new CancellationException();
        }
    }

    private void with(Line request) throws InterruptedException {
        lock(request).withLock(hold -> {
            holds.put(request.number("id"), hold);
            if (request.has("nested")) {
                request.event("entered").put("token", hold.token()).write();
                lock(request).withLock(inner -> {});
                return;
            }
            if (request.has("detached")) {
                TestThreads.factory().newThread(new FutureTask<>(() -> lock(request).callWithLock(inner -> {
                    request.event("detached").put("token", inner.token()).write();
                    return null;
                }))).start();
            }
            runUntilFinished(request, "entered", hold.token());
        });
    }

    private void work(Line request) throws InterruptedException {
        List<String> names = request.texts("names");
        client.getLock(names.get(0)).deadline(Instant.now().plus(request.millis("deadline_ms")))
                .withLock(hold -> work(request, hold, names.subList(1, names.size())));
    }

    private void work(Line request, Hold hold, List<String> names) throws InterruptedException {
        if (names.isEmpty()) {
            request.event("entered").put("token", hold.token()).put("deadline", hold.timeLeft().isPresent()).write();
            new CountDownLatch(1).await();
        } else {
            client.getLock(names.get(0)).withLock(inner -> work(request, inner, names.subList(1, names.size())));
        }
    }

    private void burst(Line request, Line response) {
        NamedLock lock = lock(request);
        Duration before = cpuTime();
        List<CompletableFuture<Hold>> callers = Stream.generate(() -> lock.<Hold>withLockAsync(
                CompletableFuture::completedFuture)).limit(request.number("count")).toList();
        List<Throwable> failures =
                callers.stream().map(call -> call.handle((hold, e) -> e).join()).filter(Objects::nonNull).toList();
        failures.stream().findFirst().flatMap(ErrorKind::of).ifPresent(kind -> response.put("kind", kind));
        response.put("granted", callers.size() - failures.size()).put("failed", failures.size())
                .put("cpu_us", cpuTime().minus(before).toNanos() / 1000);
    }

    private static Duration cpuTime() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow();
    }

    private void elect(Line request) throws InterruptedException {
        election(request).lead(term -> {
            holds.put(request.number("id"), term);
            term.onLoss().thenRun(() -> request.event("stopping").write());
            runUntilFinished(request, "entered", term.token());
        });
    }

    private void shards(Line request) throws InterruptedException {
        ShardOptions options = ShardOptions.DEFAULT.withValue(Value.of(request.text("value")));
        client.runShards(request.text("name"), options, shard -> {
            request.event("entered").putHold(shard).write();
            shard.onLoss().thenRun(() -> request.event("stopping").putHold(shard).write());
            awaitFinish(new TaskKey(request.number("id"), shard.token()));
        });
    }

    private void exit() {
        Runtime.getRuntime().addShutdownHook(new Thread(() -> client.shutdown(Duration.ofMillis(100))));
        System.exit(0);
    }

    private void lead(Line request) throws InterruptedException {
        try (Hold term = election(request).yieldAfter(request.millis("yield_after_ms")).campaign()) {
            term.onLoss().thenAccept(loss ->
                    request.event(loss.reason() == LockLostException.Reason.YIELDED ? "yielding" : "lost").write());
            runUntilFinished(request, "entered", term.token());
        }
    }

    private LockInfo.Waiter waiter(Line request) throws InterruptedException {
        return client.inspect(request.text("name")).orElseThrow().waiters().get((int) request.number("waiter"));
    }

    private void handOver(Line request, Hold hold) throws InterruptedException {
        if (request.has("waiter")) {
            hold.handOver(waiter(request), request.millis("wait_ms"));
        } else {
            hold.handOver(request.millis("wait_ms"));
        }
    }

    private void breakLock(Line request, Line response) throws InterruptedException {
        BreakOptions options = new BreakOptions(request.text("by"), request.text("reason"),
                request.millis("grace_ms"), request.has("now"));
        if (!client.breakLock(request.text("name"), request.number("token"), options)) {
            response.put("error", "not-held").put("kind", ErrorKind.LOST);
        }
    }

    private Hold renew(long of, Duration ttl) throws InterruptedException {
        if (holds.get(of) instanceof Lease lease) {
            lease.renew(ttl);
        } else {
            holds.put(of, client.renewLease(refs.get(of), ttl));
        }
        return holds.get(of);
    }

    private void setValue(long of, Value value) throws InterruptedException {
        if (holds.containsKey(of)) {
            holds.get(of).setValue(value);
        } else {
            client.setLeaseValue(refs.get(of), value);
        }
    }

    private void release(Line request, Hold hold) {
        WorkResult result = WorkResult.unknown();
        if (request.has("outcome")) {
            result = Stream.of(WorkResult.Outcome.values())
                    .filter(outcome -> outcome.name().equalsIgnoreCase(request.text("outcome"))).findFirst()
                    .map(WorkResult::of).orElseThrow(() -> new InvalidArgumentException("the API has no such outcome"))
                    .withMessage(request.text("message"));
        }
        result = request.has("exit_code") ? result.withExitCode((int) request.number("exit_code")) : result;
        if (hold == null) {
            client.releaseLease(refs.get(request.number("of")), request.millis("after_ms"), result);
            return;
        }
        hold.setResult(result);
        if (request.has("after_ms")) {
            ((Lease) hold).releaseAfter(request.millis("after_ms"));
        } else {
            hold.release();
        }
    }

    private void describeHolder(Line request, Line response) throws InterruptedException {
        ReadOption[] options = request.has("liveness") ? new ReadOption[] {ReadOption.LIVENESS} : new ReadOption[0];
        LockInfo.Holder holder = client.inspect(request.text("name"), options).orElseThrow().holders().get(0);
        response.put("token", holder.token()).putOrigin(holder.origin()).putBreak(holder.pendingBreak());
        if (request.has("liveness")) {
            Liveness liveness = holder.liveness();
            response.put("state", liveness.state()).put("keepalive_age_ms", liveness.keepAliveAge().toMillis())
                    .put("disconnected_ms", liveness.disconnectedFor().toMillis())
                    .put("expires_in_ms", liveness.expiresIn().toMillis());
        }
    }

    private void observe(Line request) throws InterruptedException {
        try (EventStream<Optional<Leader>> leaders = client.getElection(request.text("name")).observe()) {
            while (true) {
                request.event("leader").putLeader(leaders.take()).write();
            }
        }
    }

    private void watch(Line request) throws InterruptedException {
        Watch watch = request.has("prefix") ? Watch.prefix(request.text("name")) : Watch.lock(request.text("name"));
        watch = request.has("current") ? watch.withCurrentState() : watch;
        watch = request.has("after") ? watch.after(request.text("after")) : watch;
        try (EventStream<LockEvent> events = client.watch(watch)) {
            while (true) {
                LockEvent event = events.take();
                request.event("change").put("kind", event.kind()).put("name", event.name())
                        .put("token", event.token()).put("how", event.endReason()).put("value", event.value().text())
                        .put("revision", event.revision()).putOrigin(event.origin()).putBreak(event.breakInfo())
                        .write();
            }
        }
    }

    /** Identifies a running task. The token is 0 unless it is that of a shard. */
    private record TaskKey(long id, long token) {}
}
