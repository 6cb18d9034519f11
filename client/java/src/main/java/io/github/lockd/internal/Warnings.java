package io.github.lockd.internal;

import io.github.lockd.LockdException;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.RateLimit;
import io.github.lockd.internal.util.Text;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;

/** Logs the likely causes of endless waits, each at most once a minute. */
final class Warnings {
    private static final long INTERVAL = 60 * Clock.SECOND;
    private static final long SCAN_INTERVAL = 500 * Clock.MILLISECOND;
    /** The time for another thread to close a hold that was passed to it, or to read a future. */
    private static final long HANDOFF_TIME = 3 * Clock.SECOND;
    /** A longer wait behind one returned future may be a deadlock. */
    private static final long FUTURE_WAIT_TIME = 3 * Clock.SECOND;
    private static final int MAX_LOGGED_NAMES = 3;

    private final Engine engine;
    private final RateLimit selfWaits = new RateLimit(INTERVAL);
    private final RateLimit unreceivedHolds = new RateLimit(INTERVAL);
    private final RateLimit futureWaits = new RateLimit(INTERVAL);
    private final RateLimit memberRetries = new RateLimit(INTERVAL);
    /** The holds that a returned future prolongs, and since when. They belong to the loop. */
    private final Map<SessionHold, Long> prolonged = new HashMap<>();
    /** The queued requests that have not been examined. They belong to the loop. */
    private final List<Acquisition<?>> queued = new ArrayList<>();

    Warnings(Engine engine) {
        this.engine = engine;
    }

    /** Lists the names of the first few holds, for a message. */
    static String someNames(List<SessionHold> holds) {
        return holds.stream().limit(MAX_LOGGED_NAMES).map(hold -> Text.quote(hold.name()))
                .collect(Collectors.joining(", ", "", holds.size() > MAX_LOGGED_NAMES ? ", ..." : ""));
    }

    /** Warns unless the application takes a hold from its future soon. */
    void expectReceipt(AbstractHold hold, RequestFuture<?> future) {
        engine.loop.execute(() -> engine.loop.after(HANDOFF_TIME, () -> {
            if (!future.isReceived() && hold.isHeld() && unreceivedHolds.allow()) {
                Log.warn("the lock " + Text.quote(hold.name()) + " is held, but no code has received it from its"
                        + " future; use NamedLock.timeout instead of a timed get, or cancel the future");
            }
        }));
    }

    /** Warns that a request of a pool's member has failed, and will be repeated. */
    void onMemberRetry(LockdException error) {
        if (memberRetries.allow()) {
            Log.warn("failed to request shards; retrying: " + error.getMessage());
        }
    }

    /** Starts to look for long waits behind a hold that a returned future prolongs. */
    void onProlonged(SessionHold hold) {
        engine.loop.execute(() -> {
            if (prolonged.isEmpty()) {
                engine.loop.after(SCAN_INTERVAL, this::findFutureWaits);
            }
            prolonged.put(hold, Clock.now());
        });
    }

    private void findFutureWaits() {
        prolonged.keySet().removeIf(hold -> !hold.isHeld());
        if (prolonged.isEmpty()) {
            return;
        }
        engine.loop.after(SCAN_INTERVAL, this::findFutureWaits);
        long cutoff = Clock.now() - FUTURE_WAIT_TIME;
        Map<String, List<LockSpec>> byName = new HashMap<>();
        prolonged.forEach((hold, since) -> {
            if (since < cutoff) {
                hold.names().forEach(name -> byName.computeIfAbsent(name, key -> new ArrayList<>()).add(hold.spec));
            }
        });
        if (byName.isEmpty()) {
            return;
        }
        for (Operation<?> operation : engine.operations) {
            if (operation instanceof Acquisition<?> request && request.createdAt < cutoff) {
                for (String name : request.spec.names) {
                    List<LockSpec> holds = byName.remove(name); // one request per name bounds the cost
                    if (holds != null && request.spec.mayWaitFor(holds) && futureWaits.allow()) {
                        Log.warn("a request waits for " + Text.quote(name) + ", which callWithLock keeps until a"
                                + " returned future completes; if the future needs that request, it waits for itself:"
                                + " use reentrant(hold), or start the work with withLock");
                    }
                }
            }
        }
    }

    /** Schedules the examination of a request, together with others. It runs on the loop. */
    void onQueued(Acquisition<?> request) {
        if (queued.isEmpty()) {
            engine.loop.after(SCAN_INTERVAL, this::findSelfWaits);
        }
        queued.add(request);
    }

    private void findSelfWaits() {
        List<Acquisition<?>> requests = queued.stream().filter(Operation::isRunning).toList();
        queued.clear();
        Map<Thread, List<SessionHold>> byUser = new HashMap<>();
        requests.stream().flatMap(request -> request.spec.names.stream()).distinct()
                .flatMap(name -> engine.openHolds(name).stream()).distinct()
                .forEach(hold -> byUser.computeIfAbsent(hold.user, user -> new ArrayList<>()).add(hold));
        Set<Thread> examined = new HashSet<>(); // bounds the cost of many asynchronous requests
        for (Acquisition<?> request : requests) {
            if (!request.isBlocking && !examined.add(request.caller)) {
                continue;
            }
            List<SessionHold> own = byUser.getOrDefault(request.caller, List.of()).stream()
                    .filter(hold -> request.follows(hold) && hold.isHeld()).toList();
            if (!request.spec.mayWaitFor(own.stream().map(hold -> hold.spec).toList())) {
                continue;
            }
            if (!own.stream().allMatch(SessionHold::hasTask) && Clock.now() - request.createdAt < HANDOFF_TIME) {
                onQueued(request);
            } else if (selfWaits.allow()) {
                Log.warn("thread " + Text.quote(request.caller.getName()) + " waits for itself"
                        + (request.isBlocking ? "" : " if it awaits the result") + ": it has requested "
                        + Text.quote(request.spec.name()) + " while holding that lock; release the first hold,"
                        + " or re-enter the lock with reentrant or asLock");
            }
        }
    }
}
