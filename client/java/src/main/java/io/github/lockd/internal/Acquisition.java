package io.github.lockd.internal;

import io.github.lockd.Hold;
import io.github.lockd.LeaseRef;
import io.github.lockd.LockInfo;
import io.github.lockd.LockMode;
import io.github.lockd.LockdException;
import io.github.lockd.NotAcquiredException;
import io.github.lockd.SkippedException;
import io.github.lockd.Tracer;
import io.github.lockd.UnavailableException;
import io.github.lockd.internal.net.Loop;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Ids;
import io.github.lockd.internal.util.Text;
import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.Message;
import io.github.lockd.internal.wire.Request;
import java.util.Collections;
import java.util.List;
import java.util.UUID;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.function.Supplier;
import java.util.stream.Collectors;

/**
 * Acquires a lock or a lease. It repeats its request in a new session if the session is lost, and
 * undoes every grant that does not reach the caller.
 */
final class Acquisition<H extends Hold> extends SessionOperation<H> {
    /** The time for the cluster to report that a wait has timed out. */
    private static final long RESPONSE_ALLOWANCE = Clock.SECOND;
    /** Keeps a burst from failing a short wait for a free lock. */
    private static final long MIN_BACKLOG_TIMEOUT = 3 * Clock.SECOND;

    final LockSpec spec;
    /** The run of a job, or null for any other request. */
    final Run run;
    private final Class<H> type;
    /** Returns the holds that the current thread cannot release while it waits. */
    private final Supplier<List<SessionHold>> ownHolds;
    private final Preparation preparation;
    private final Consumer<End> onParentEnded;
    /** The hold from which the cluster searches for a deadlock, or null. */
    private AbstractHold waitingHold;
    /** Whether the background releases that preceded this operation have finished. */
    private boolean isOrdered;
    private boolean wasBacklogged;
    /** Whether a request has been queued, in any session. */
    private boolean wasQueued;
    private boolean isEmbargoed;
    private Runnable whenOrdered;
    /** Whether the cluster has shown that the ancestor's hold has ended. */
    private boolean ignoresAncestors;
    private volatile List<Tracer.Link> blockers = List.of();

    // The state of the current request.
    private Session session;
    private Commands.Command command;
    private SessionHold ancestor;
    private long owner;
    private UUID leaseId = Ids.NONE;
    private boolean wasSentEarly;
    private Message.Outcome grant;
    private Rpc confirmation;
    private Loop.Timer backlogTimer;

    Acquisition(Engine engine, LockSpec spec, Class<H> type, Supplier<List<SessionHold>> ownHolds) {
        super(engine, "acquire", spec.name(), engine.telemetry.currentTrace());
        this.spec = spec;
        run = Run.start(spec);
        this.type = type;
        this.ownHolds = ownHolds;
        waitingHold = spec.parent;
        preparation = new Preparation(engine.loop, spec.prepare);
        onParentEnded = end -> engine.loop.execute(() -> abort(end.toException(spec.parent.name())));
        if (engine.telemetry.isTracing()) {
            result.whenComplete((hold, error) ->
                    engine.telemetry.exportWait(trace, spec.name(), error, createdAt, blockers));
        }
    }

    @Override
    boolean isAcquisition() {
        return true;
    }

    @Override
    boolean isNested(Predicate<Thread> isUser) {
        return !spec.isCandidate && !spec.isStandby && (spec.parent != null || super.isNested(isUser));
    }

    @Override
    boolean waitsForCurrentThread() {
        List<SessionHold> holds = spec.maxWait == 0 ? List.of() : ownHolds.get();
        if (holds.isEmpty()) {
            return false;
        }
        SessionHold entered = SessionHold.findAncestor(spec, holds.get(0).session);
        return (entered == null || !spec.canReenter(entered.spec))
                && spec.isBlockedBy(holds.stream().map(hold -> hold.spec).toList());
    }

    /** Only the cluster can tell whether a writer is queued between two read locks of a thread. */
    @Override
    void onBlocking() {
        if (spec.mode == LockMode.SHARED && spec.parent == null) {
            waitingHold = ownHolds.get().stream().filter(hold -> !Collections.disjoint(hold.names(), spec.names))
                    .findFirst().orElse(null);
        }
    }

    @Override
    long deadline() {
        return Math.min(Math.min(super.deadline(), spec.deadline), spec.parentDeadlines().deadline());
    }

    /** Returns whether the current request was made after that of a hold. */
    boolean follows(SessionHold hold) {
        return hold.session == session && hold.owner < owner;
    }

    @Override
    long timeLimit() {
        if (spec.isStandby) { // only the cluster's response distinguishes a skip from a miss
            long allowance = Math.max(RESPONSE_ALLOWANCE, wasQueued ? engine.timeout : 0);
            return Math.max(Clock.add(spec.maxWait, allowance), spec.timeLimit);
        }
        if (spec.timeLimit > 0) {
            return spec.timeLimit;
        }
        return Math.max(Clock.add(spec.maxWait, RESPONSE_ALLOWANCE), engine.timeout);
    }

    @Override
    LockdException timeoutError() {
        return timeoutError(totalTime());
    }

    private LockdException timeoutError(long limit) {
        if (isDelayedByOverload()) {
            return new UnavailableException(overloadMessage(limit));
        }
        boolean isQueued = command != null && command.hasWaited() && grant == null;
        boolean isResponseOverdue = spec.isStandby && limit >= timeLimit(); // must not count as a skip
        if (!isQueued || !engine.transport.isResponsive() || isResponseOverdue) {
            return engine.unavailable(subject.get(), limit);
        }
        return isEmbargoed ? Codes.rejection(subject.get(), Codes.EMBARGO, "") : notAcquired(Codes.TIMED_OUT, "");
    }

    @Override
    void start() {
        if (spec.promptTimeLimit > 0 && engine.hasSession()) {
            limitTo(spec.promptTimeLimit, () -> {
                if (!wasBacklogged) {
                    abort(timeoutError(spec.promptTimeLimit));
                }
            });
        }
        // Once it is queued, the cluster ends the wait of a run with a schedule, even after an
        // outage.
        if (spec.isStandby && spec.schedule != null && spec.timeLimit < timeLimit()) {
            limitTo(spec.timeLimit, () -> {
                if (!wasQueued) {
                    abort(timeoutError(spec.timeLimit));
                }
            });
        }
        if (spec.parent != null) {
            spec.parent.subscribe(onParentEnded);
            result.whenComplete((hold, error) -> spec.parent.ended.unsubscribe(onParentEnded));
        }
        // A request must not overtake an earlier one for its lock that waits for the releases.
        boolean isEarly = engine.backgroundReleases.isEmpty()
                || (spec.mayOvertakeReleases() && spec.names.stream().noneMatch(engine.delayedNames::containsKey));
        if (!isEarly) {
            spec.names.forEach(name -> engine.delayedNames.put(name, this));
            whenOrdered = this::joinSession;
        }
        engine.backgroundReleases.after(() -> {
            isOrdered = true;
            if (!isEarly) {
                spec.names.forEach(name -> engine.delayedNames.remove(name, this));
            }
            if (whenOrdered != null && isRunning()) {
                whenOrdered.run();
            }
        });
        if (isEarly) {
            joinSession();
        }
    }

    private void afterReleases(Runnable action) {
        if (isOrdered) {
            action.run();
        } else {
            whenOrdered = action;
        }
    }

    private void joinSession() {
        if (isRunning() && grant == null && !abortIfEnded(spec.parent)) {
            session = engine.session();
            session.join(this);
        }
    }

    @Override
    void onSessionOpen() {
        ancestor = ignoresAncestors ? null : SessionHold.findAncestor(spec, session);
        if (ancestor != null && !spec.canReenter(ancestor.spec)) {
            abort(Codes.rejection(subject.get(), Codes.ALREADY_HELD, "the request would wait for its own parent"));
            return;
        }
        if (ancestor != null && !ancestor.hasOptionsOf(spec)) {
            abort(ancestor.differentOptionsError());
            return;
        }
        if (ancestor != null) {
            ancestor.markReentered();
        }
        owner = ancestor == null ? session.newOwner() : ancestor.owner;
        leaseId = spec.isLease() ? Ids.newPrivate() : Ids.NONE;
        wasSentEarly = !isOrdered;
        boolean hasOwnMetadata = spec.isLease() || spec.isCandidate || trace != Trace.NONE;
        byte[] metadata = hasOwnMetadata ? engine.metadata(trace, spec.isCandidate) : null;
        long parent = waitingHold == null ? 0 : waitingHold.token();
        command = session.commands.sendAcquire(this, () -> spec.request(remainingWait(), run, owner, ancestor != null,
                parent, leaseId, metadata), this::onAnswer);
    }

    /** Enforces the wait timeout of a request that the cluster has not received. */
    void onBacklogged() {
        wasBacklogged = true;
        if (spec.maxWait == 0 || spec.maxWait == Clock.FOREVER || spec.isStandby) {
            return;
        }
        cancelBacklogTimer();
        backlogTimer = engine.loop.at(createdAt + Math.max(spec.maxWait, MIN_BACKLOG_TIMEOUT), () -> {
            // In an outage, or while the cluster is keeping up, only the time limit applies.
            if (isDelayedByOverload() && session.commands.isThrottled()) {
                abort(new UnavailableException(overloadMessage(spec.maxWait)));
            }
        });
    }

    private void cancelBacklogTimer() {
        if (backlogTimer != null) {
            backlogTimer.cancel();
        }
    }

    private boolean isDelayedByOverload() {
        return command != null && command.isBacklogged() && engine.transport.isConnected();
    }

    private String overloadMessage(long waited) {
        String problem = engine.transport.problem();
        return subject.get() + ": timed out after " + Text.duration(waited)
                + ": not sent because the cluster or this client is overloaded"
                + (problem.isEmpty() ? "" : ": " + problem);
    }

    private long remainingWait() {
        if (ancestor != null || spec.maxWait == 0) {
            return 0;
        }
        return spec.maxWait == Clock.FOREVER ? Clock.FOREVER : Math.max(1, createdAt + spec.maxWait - Clock.now());
    }

    private void onAnswer(Answer answer) {
        cancelBacklogTimer();
        if (answer.code() == Codes.DISK_FULL) {
            restart();
            return;
        } else if (answer.isFailure()) {
            abort(answer.rejection(subject.get()));
            return;
        }
        Message.Outcome outcome = answer.reply().outcome();
        boolean isGranted = outcome.code() == Codes.GRANTED || outcome.code() == Codes.REENTERED;
        grant = isGranted ? outcome : null;
        blockers = outcome.blockers();
        wasQueued |= command.hasWaited();
        if (!isGranted && outcome.code() != Codes.QUEUED) {
            onRefused(outcome);
        } else if (isGranted && spec.isForItem() && outcome.item().isEmpty()) {
            grant = null; // the hold has ended before the response to a retry
            restart();
        } else if (outcome.code() == Codes.REENTERED && outcome.token() != ancestor.token()) {
            ignoresAncestors = true; // the hold belongs to a sibling
            restart();
        } else if (isGranted && spec.isLease()) {
            onLeaseGranted();
        } else if (isGranted) {
            afterReleases(this::deliverHold);
        } else {
            isEmbargoed = outcome.deadline() != 0;
            engine.warnings.onQueued(this);
        }
    }

    private void onRefused(Message.Outcome outcome) {
        int code = outcome.code();
        if (ancestor != null && (code == Codes.HELD || code == Codes.ALREADY_HELD)) {
            ignoresAncestors = true;
            restart();
        } else if (code == Codes.MOVE) {
            restart(); // a member's request continues until it receives a shard
        } else if (code == Codes.NOT_HELD && spec.pool != null) {
            session.holds.of(spec.pool.number()).forEach(SessionHold::onGone); // the membership
            abort(End.GONE.toException(spec.name()));
        } else if (wasSentEarly) {
            restart(); // a hold that this client has released may be the cause
        } else if (code == Codes.SKIPPED) {
            abort(new SkippedException(subject.get() + ": skipped: another run has succeeded", outcome.holder()));
        } else if (Codes.isMissed(code)) {
            abort(Codes.missed(subject.get(), code, outcome.holder()));
        } else if (code == Codes.HELD || code == Codes.TIMED_OUT) {
            abort(notAcquired(code, outcome.holder()));
        } else {
            String cycle = outcome.cycle().stream().map(Text::quote).collect(Collectors.joining(" -> "));
            abort(Codes.rejection(subject.get(), code, cycle));
        }
    }

    private void deliverHold() {
        Session granted = session;
        granted.checkValidity();
        if (!granted.isOpen() || abortIfEnded(spec.parent)) {
            return;
        }
        // After a pause, the loop reads the grant before it runs the timer.
        boolean isLate = spec.timeLimit > 0 && Clock.now() - createdAt > timeLimit();
        if (spec.minHold > 0 && (isLate || Clock.hasPassed(deadline()))) {
            abort(timeoutError());
            return;
        }
        SessionHold hold = new SessionHold(this, session, grant, owner, holdLimit());
        hold.user = isBlocking ? caller : null;
        session.leave(this);
        session.holds.add(hold);
        deliver(hold, type);
    }

    /** Returns the time limit for the grant, or null. */
    private HoldLimit holdLimit() {
        if (grant.code() == Codes.REENTERED) {
            return ancestor.limit;
        }
        return spec.maxHold == 0 ? null : new HoldLimit(spec.maxHold);
    }

    private void onLeaseGranted() {
        session.leave(this); // the lease no longer depends on the session
        long period = Validity.period(spec.leaseTtl);
        // A repeated grant has no slot number if its lease has ended. A renewal reports the cause.
        boolean hasEnded = spec.slots > 0 && grant.slot() == 0;
        if (!command.hasWaited() && !hasEnded && Clock.now() - command.firstSentAt() < period / 2) {
            deliverLease(command.firstSentAt());
        } else {
            confirmLease();
        }
    }

    /** Uses the item that a pool has leased to a lost session, and returns whether it does. */
    private boolean adoptItem(LockInfo.Holder lease) {
        if (!isRunning() || !spec.isForItem()) {
            return false;
        }
        String item = lease.names().get(0).substring(spec.name().length() + 1);
        grant = new Message.Outcome(Codes.GRANTED, lease.token(), lease.token(), 0, Grant.NO_PREVIOUS, 0, List.of(), "",
                List.of(), item, lease.poolCount());
        confirmLease();
        return true;
    }

    /** Starts the validity with a renewal, because the time of the grant is unknown. */
    private void confirmLease() {
        confirmation = Rpc.sendUrgently(engine, Request.renewLease(leaseRef(), spec.leaseTtl), trace, answer -> {
            if (answer.isGone()) {
                abort(engine.leases.onGone(leaseRef()).toException(leaseRef().name()));
            } else if (answer.code() != Codes.OK) {
                abort(answer.rejection(subject.get()));
            } else {
                deliverLease(answer.sentAt());
            }
        });
    }

    private void deliverLease(long validFrom) {
        LeaseHold lease = new LeaseHold(engine, leaseRef(), Grant.of(spec.granted(grant).names, grant), this, trace,
                validFrom + Validity.period(spec.leaseTtl));
        engine.leases.add(lease);
        deliver(lease, type);
    }

    private LeaseRef leaseRef() {
        return new LeaseRef(spec.granted(grant).name(), leaseId, grant.token());
    }

    /** Handles the nomination of the current request. */
    void onNominated(Message.Nominated event) {
        Commands.Command nominated = command;
        preparation.start(event.index(), () -> {
            if (isRunning() && command == nominated && grant == null) {
                session.commands.send(Request.ready(event.seq()), trace, answer -> {});
            }
        });
    }

    @Override
    void onSessionLost(End cause) {
        restart();
    }

    private void restart() {
        undo(() -> afterReleases(this::joinSession));
    }

    @Override
    void withdraw() {
        if (command != null) {
            session.commands.onGaveUp(command, Clock.now() - createdAt);
        }
        undo(() -> {});
    }

    /** Leaves the queue or frees the grant of the current request, and then runs an action. */
    private void undo(Runnable then) {
        preparation.cancel();
        cancelBacklogTimer();
        whenOrdered = null;
        if (confirmation != null) {
            engine.transport.withdraw(confirmation);
        }
        Session last = session;
        Commands.Command sent = command;
        Message.Outcome unused = grant;
        session = null;
        command = null;
        grant = null;
        if (last != null) {
            last.leave(this);
        }
        if (unused != null && spec.isLease()) {
            Orphans.releaseLease(engine, new LeaseRef(spec.granted(unused).name(), leaseId, unused.token()), then);
        } else if (unused != null) {
            Orphans.releaseGrant(engine, last, spec.granted(unused), unused, then);
        } else if (sent != null) {
            Orphans.cancel(engine, last, sent, spec, leaseId, this::adoptItem, then);
        } else {
            then.run();
        }
    }

    @Override
    void discard(H hold) {
        ((AbstractHold) hold).discard();
    }

    private NotAcquiredException notAcquired(int code, String holder) {
        String cause = holder.isEmpty() ? "the lock is in use" : "held by " + Text.quote(holder);
        long limit = Math.min(spec.maxWait, totalTime());
        String waited = code == Codes.TIMED_OUT ? "timed out after " + Text.duration(limit) + ": " : "";
        return new NotAcquiredException(subject.get() + ": " + waited + cause, holder);
    }
}
