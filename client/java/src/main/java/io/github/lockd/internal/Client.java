package io.github.lockd.internal;

import io.github.lockd.BreakOptions;
import io.github.lockd.Election;
import io.github.lockd.EventStream;
import io.github.lockd.HoldTask;
import io.github.lockd.Lease;
import io.github.lockd.LeaseRef;
import io.github.lockd.LockEvent;
import io.github.lockd.LockInfo;
import io.github.lockd.LockMode;
import io.github.lockd.LockSummary;
import io.github.lockd.LockdClient;
import io.github.lockd.NamedLock;
import io.github.lockd.PoolConfig;
import io.github.lockd.ReadOption;
import io.github.lockd.RunOnce;
import io.github.lockd.Schedule;
import io.github.lockd.ShardOptions;
import io.github.lockd.TokenStatus;
import io.github.lockd.Value;
import io.github.lockd.Watch;
import io.github.lockd.WorkResult;
import io.github.lockd.internal.config.Config;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.util.Text;
import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.Message;
import io.github.lockd.internal.wire.Request;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.stream.IntStream;

/** Implements {@link LockdClient}. */
public final class Client implements LockdClient {
    private static final int MAX_SLOTS = 1 << 20;
    private static final int MAX_OPERATOR_SIZE = 256;

    final Engine engine;

    private final Ownerships ownerships = new Ownerships();

    /** Creates a client, which connects on first use. */
    public Client(Config config) {
        engine = new Engine(config);
    }

    @Override
    public NamedLock getLock(String name, String... moreNames) {
        return lock(name, moreNames);
    }

    private LockImpl lock(String name, String... moreNames) {
        return new LockImpl(engine, ownerships, LockSpec.of(name, moreNames));
    }

    @Override
    public NamedLock getSemaphore(String name, int slots) {
        return lock(name).with(copy -> {
            copy.mode = LockMode.SLOT;
            copy.slots = Arguments.inRange("number of slots", slots, 1, MAX_SLOTS);
        });
    }

    @Override
    public Election getElection(String name) {
        return new ElectionImpl(lock(name).with(copy -> copy.isCandidate = true), Clock.FOREVER);
    }

    @Override
    public RunOnce runOnce(String name, Schedule every) {
        return RunOnceImpl.of(lock(name), every);
    }

    @Override
    public RunOnce runOnce(String name, Duration minHold) {
        return RunOnceImpl.of(lock(name), minHold);
    }

    @Override
    public void setPool(String name, PoolConfig config) throws InterruptedException {
        changePool("set the pool", name, Request.setPool(Arguments.name(name), config));
    }

    @Override
    public void deletePool(String name) throws InterruptedException {
        changePool("delete the pool", name, Request.deletePool(Arguments.name(name)));
    }

    private void changePool(String verb, String name, Request request) throws InterruptedException {
        exchange(verb, name, request, answer -> {
            boolean wasDeleted = answer.code() == Codes.NO_POOL && answer.isRepeated();
            if (answer.code() != Codes.OK && !wasDeleted) {
                String detail = answer.code() == Codes.WRONG_KIND
                        ? "the name is that of a lock, or an item belongs to another pool" : "";
                throw Codes.rejection(verb + " " + Text.quote(name), answer.code(), detail);
            }
            return null;
        }).run();
    }

    @Override
    public void runShards(String pool, ShardOptions options, HoldTask<?> task) throws InterruptedException {
        Member.runShards(lock(pool), options, Objects.requireNonNull(task, "task"));
    }

    @Override
    public Lease renewLease(LeaseRef ref, Duration ttl) throws InterruptedException {
        return new LeaseRenewal(engine, ref, ttl, null).run();
    }

    @Override
    public Lease takeLease(LeaseRef ref, Duration ttl) throws InterruptedException {
        return new LeaseTakeover(engine, ref, ttl).run();
    }

    @Override
    public void releaseLease(LeaseRef ref, Duration delay, WorkResult result) {
        new LeaseRelease(engine, ref, LeaseRelease.delay(delay), result, null).submit().join();
    }

    @Override
    public void setLeaseValue(LeaseRef ref, Value value) throws InterruptedException {
        Update.setLeaseValue(engine, ref, null, value).run();
    }

    @Override
    public TokenStatus checkToken(String name, long token) throws InterruptedException {
        return check(name, List.of(token), checks -> checks.get(0).status()).run();
    }

    @Override
    public CompletableFuture<TokenStatus> checkTokenAsync(String name, long token) {
        return check(name, List.of(token), checks -> checks.get(0).status()).submit().toFuture();
    }

    @Override
    public List<Long> validTokens(String name, List<Long> tokens) throws InterruptedException {
        List<Long> all = List.copyOf(tokens);
        List<Long> valid = new ArrayList<>();
        for (int from = 0; from < all.size(); from += Request.MAX_ENTRIES) {
            List<Long> batch = all.subList(from, Math.min(from + Request.MAX_ENTRIES, all.size()));
            List<Message.Check> checks = check(name, batch, Function.identity()).run();
            IntStream.range(0, batch.size()).filter(i -> checks.get(i).status() == TokenStatus.VALID)
                    .forEach(i -> valid.add(batch.get(i)));
        }
        return Collections.unmodifiableList(valid);
    }

    private <T> Operation<T> check(String name, List<Long> tokens, Function<List<Message.Check>, T> convert) {
        tokens.forEach(Arguments::token);
        return exchange("check a token of", name, Request.checkTokens(Arguments.name(name), tokens),
                answer -> convert.apply(((Message.TokensReply) answer.response()).checks()));
    }

    @Override
    public Optional<LockInfo> inspect(String name, ReadOption... options) throws InterruptedException {
        return newInspection(name, options).run();
    }

    @Override
    public CompletableFuture<Optional<LockInfo>> inspectAsync(String name, ReadOption... options) {
        return newInspection(name, options).submit().toFuture();
    }

    private Operation<Optional<LockInfo>> newInspection(String name, ReadOption... options) {
        return Exchange.inspect(engine, Arguments.name(name), engine.telemetry.currentTrace(), Request.MAX_ENTRIES,
                options);
    }

    @Override
    public List<LockSummary> list(String prefix, String after, int limit, ReadOption... options)
            throws InterruptedException {
        Arguments.inRange("limit", limit, 1, Integer.MAX_VALUE);
        if (List.of(options).contains(ReadOption.LIVENESS)) {
            throw new InvalidArgumentException("a listing has no liveness; use inspect");
        }
        boolean stale = List.of(options).contains(ReadOption.STALE);
        List<LockSummary> locks = new ArrayList<>();
        String next = Arguments.prefix(after);
        Message.ListReply page;
        do {
            int size = Math.min(limit - locks.size(), Request.MAX_ENTRIES);
            page = exchange("list", prefix, Request.list(Arguments.prefix(prefix), next, size, stale),
                    answer -> (Message.ListReply) answer.response()).run();
            locks.addAll(page.locks());
            next = page.next();
        } while (page.more() && locks.size() < limit);
        return Collections.unmodifiableList(locks);
    }

    @Override
    public boolean breakLock(String name, long token, BreakOptions options) throws InterruptedException {
        byte[] identity = Text.truncate(engine.config.identity().name(), MAX_OPERATOR_SIZE);
        BreakOptions signed = options.operator().isEmpty()
                ? options.withOperator(new String(identity, StandardCharsets.UTF_8)) : options;
        Request request = Request.breakHold(Arguments.name(name), Arguments.token(token), signed);
        return exchange("break", name, request, answer -> {
            if (answer.code() != Codes.OK && !answer.isGone()) {
                throw answer.rejection("break " + Text.quote(name));
            }
            return !answer.isGone() || answer.isRepeated();
        }).run();
    }

    private <T> Operation<T> exchange(String verb, String name, Request request, Function<Answer, T> convert) {
        return new Exchange<>(engine, verb, name, engine.telemetry.currentTrace(), request, convert);
    }

    @Override
    public EventStream<LockEvent> watch(Watch watch) throws InterruptedException {
        return engine.watches.open(watch, Optional::of);
    }

    @Override
    public boolean shutdown(Duration timeout) {
        return engine.lifecycle.shutdown(Arguments.timeout(timeout));
    }

    @Override
    public void close() {
        engine.lifecycle.close();
    }
}
