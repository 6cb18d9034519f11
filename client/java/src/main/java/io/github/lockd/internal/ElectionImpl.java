package io.github.lockd.internal;

import io.github.lockd.ClientClosedException;
import io.github.lockd.Election;
import io.github.lockd.EventStream;
import io.github.lockd.Hold;
import io.github.lockd.HoldTask;
import io.github.lockd.Leader;
import io.github.lockd.LockInfo;
import io.github.lockd.LockLostException;
import io.github.lockd.LockMode;
import io.github.lockd.ReadOption;
import io.github.lockd.Value;
import io.github.lockd.Watch;
import io.github.lockd.internal.net.Loop;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.Text;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.Objects;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.concurrent.CompletableFuture;

/**
 * Implements {@link Election}. {@code minTerm} is {@link Clock#FOREVER} if the leader never yields.
 */
record ElectionImpl(LockImpl lock, long minTerm) implements Election {
    /** A leader looks for a better candidate once per minimum term, within these limits. */
    private static final long MIN_CHECK_INTERVAL = Clock.SECOND;
    private static final long MAX_CHECK_INTERVAL = 10 * Clock.SECOND;

    @Override
    public Election value(Value value) {
        return new ElectionImpl(lock.value(value), minTerm);
    }

    @Override
    public Election priority(int priority) {
        return new ElectionImpl(lock.priority(priority), minTerm);
    }

    @Override
    public Election yieldAfter(Duration term) {
        return new ElectionImpl(lock, Arguments.nanos("minTerm", term, Duration.ZERO, Arguments.MAX_DURATION));
    }

    @Override
    public Election atMost(Duration limit) {
        return new ElectionImpl(lock.atMost(limit), minTerm);
    }

    @Override
    public Election deadline(Instant deadline) {
        return new ElectionImpl(lock.deadline(deadline), minTerm);
    }

    @Override
    public Election prepare(Runnable action) {
        return new ElectionImpl(lock.prepare(action), minTerm);
    }

    @Override
    public <E extends Exception> void lead(HoldTask<E> task) throws InterruptedException, E {
        Objects.requireNonNull(task, "task");
        ElectionImpl original = new ElectionImpl(lock.forTask(), minTerm);
        ElectionImpl candidate = original;
        while (true) {
            SessionHold term = null;
            try {
                term = candidate.campaign();
                Tasks.call(term, hold -> runTerm((SessionHold) hold, task));
                return;
            } catch (ClientClosedException e) {
                if (term == null && lock.engine.lifecycle.isShutdown()) {
                    return;
                }
                throw e;
            } catch (LockLostException e) {
                if (term != null && term.loss() == null) {
                    throw e; // the task has lost another lock, or another thread has resigned
                }
                Arrays.stream(e.getSuppressed()).filter(error -> !Tasks.isSignal(error)).forEach(this::logFailure);
                boolean isOverLimit = term != null && term.loss().isTimeLimit();
                candidate = isOverLimit ? new ElectionImpl(original.lock.priority(0), minTerm) : original;
                if (isOverLimit) {
                    Log.warn("the leadership of " + Text.quote(term.name()) + " has ended: " + term.loss().detail());
                } else if (lock.engine.lifecycle.phase() == Lifecycle.Phase.OPEN) {
                    Log.info(e.getMessage());
                }
            }
        }
    }

    /** Runs the task. It logs a late failure before the release, after which the JVM can halt. */
    private <E extends Exception> Void runTerm(SessionHold term, HoldTask<E> task) throws InterruptedException, E {
        try {
            task.run(term);
        } catch (Exception failure) {
            if (term.loss() == null || term.isStoppingLeader() || Tasks.isSignal(failure)) {
                throw failure;
            }
            logFailure(failure);
        }
        return null;
    }

    private void logFailure(Throwable failure) {
        Log.warn("the leader of " + Text.quote(lock.spec.name()) + " failed after its term had ended", failure);
    }

    @Override
    public SessionHold campaign() throws InterruptedException {
        return (SessionHold) newCampaign().run();
    }

    @Override
    public CompletableFuture<Hold> campaignAsync() {
        return newCampaign().submit().toFuture();
    }

    private Operation<Hold> newCampaign() {
        Operation<Hold> campaign = lock.newAcquisition();
        if (minTerm != Clock.FOREVER) {
            campaign.result.thenAcceptAsync(term -> checkLater((SessionHold) term, minTerm), lock.engine.loop);
        }
        return campaign;
    }

    private void checkLater(SessionHold term, long delay) {
        if (!term.isHeld()) {
            return;
        }
        Loop loop = lock.engine.loop;
        Loop.Timer timer = loop.after(delay, () -> yieldIfOutranked(term).whenCompleteAsync((done, error) ->
                checkLater(term, Math.min(Math.max(minTerm, MIN_CHECK_INTERVAL), MAX_CHECK_INTERVAL)), loop));
        if (delay > MAX_CHECK_INTERVAL) {
            term.released.thenRun(timer::cancel);
        }
    }

    /** Ends the term only locally. The cluster keeps the hold until the application releases it. */
    private CompletableFuture<?> yieldIfOutranked(SessionHold term) {
        return Exchange.inspect(lock.engine, term.name(), Trace.NONE, 1, ReadOption.STALE).submit().result
                .thenCompose(info -> {
                    Optional<LockInfo.Waiter> better = info.flatMap(found -> found.waiters().stream().findFirst())
                            .filter(first -> first.priority() > lock.spec.priority);
                    return better.isEmpty() ? CompletableFuture.completedFuture(OptionalLong.empty())
                            : Update.nominate(term, better, Trace.NONE).submit().result;
                })
                .thenAccept(nomination -> nomination.ifPresent(index -> term.finish(End.YIELDED)));
    }

    @Override
    public Optional<Leader> leader() throws InterruptedException {
        return readLeader(lock.engine.telemetry.currentTrace());
    }

    private Optional<Leader> readLeader(Trace trace) throws InterruptedException {
        return Exchange.inspect(lock.engine, lock.spec.name(), trace, 1).run()
                .flatMap(info -> info.holders().stream().findFirst())
                .filter(holder -> holder.mode() == LockMode.EXCLUSIVE && holder.endReason().isEmpty())
                .map(holder -> new Leader(holder.token(), holder.value(), holder.origin()));
    }

    @Override
    public EventStream<Optional<Leader>> observe() throws InterruptedException {
        return lock.engine.watches.open(Watch.lock(lock.spec.name()).withCurrentState(),
                new LeaderTracker(() -> readLeader(Trace.NONE)));
    }

    @Override
    public String toString() {
        return "Election" + lock.names();
    }
}
