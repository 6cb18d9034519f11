package io.github.lockd.testing;

import io.github.lockd.Break;
import io.github.lockd.BreakOptions;
import io.github.lockd.LockInfo;
import io.github.lockd.LockSummary;
import io.github.lockd.LockdClient;
import io.github.lockd.internal.Client;
import io.github.lockd.internal.TestHook;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Text;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.TimeUnit;

/**
 * Implements {@link LockdNode#lose}.
 *
 * @param operator a client that bypasses the proxy, and whose own holds are left alone
 * @param clients the clients of the code under test
 * @param proxy their proxy
 */
record Breaker(LockdClient operator, ClientGroup clients, OutageProxy proxy) {
    /** The identity of the operator. */
    static final String IDENTITY = "lockd.testing";

    private static final String REASON = "the test called lose()";
    private static final long POLL_MILLIS = 10;
    private static final long MAX_GRANT_DELAY = TimeUnit.SECONDS.toNanos(2);
    private static final int MAX_LISTED_LOCKS = 10;

    void lose(String name, Duration timeout) throws InterruptedException {
        long limit = Arguments.timeout(timeout);
        long start = System.nanoTime();
        boolean expired;
        do {
            expired = System.nanoTime() - start >= limit;
            List<LockInfo.Holder> holders = operator.inspect(name).stream()
                    .flatMap(lock -> lock.holders().stream())
                    .filter(holder -> !holder.origin().identity().equals(IDENTITY))
                    .toList();
            for (LockInfo.Holder holder : holders) {
                awaitGrant(name, holder);
            }
            // A new holder needs time to start its task. After an earlier loss, withLock would not
            // run the task, so a job that ignores the loss would pass the test.
            Thread.sleep(POLL_MILLIS);
            boolean found = false;
            for (LockInfo.Holder holder : holders) {
                found |= end(name, holder.token());
            }
            if (found || (holders.isEmpty() && forgetFinishedJob(name))) {
                return;
            }
        } while (!expired);
        List<String> inUse = operator.list("", "", MAX_LISTED_LOCKS).stream().map(LockSummary::name).toList();
        throw new AssertionError("the code under test did not hold " + Text.quote(name) + " within "
                + Text.duration(limit) + "; locks in use: " + inUse);
    }

    /** Forgets the periods of a job that is not running, and returns whether there was one. */
    private boolean forgetFinishedJob(String name) throws InterruptedException {
        // The first run of a job can start between the two checks.
        return isFree(name) && TestHook.forgetJob((Client) operator, name) && isFree(name);
    }

    private boolean isFree(String name) throws InterruptedException {
        return operator.inspect(name).map(lock -> lock.holders().isEmpty()).orElse(true);
    }

    /**
     * Waits for a grant to reach its client, because a loss that overtook it would keep the job
     * from starting. The wait is limited because the pending request may be a different one.
     */
    private void awaitGrant(String name, LockInfo.Holder holder) throws InterruptedException {
        if (holder.origin().pid() != ProcessHandle.current().pid() || holder.endReason().isPresent()) {
            return;
        }
        long start = System.nanoTime();
        while (clients.awaitsGrant(name, holder.token()) && System.nanoTime() - start < MAX_GRANT_DELAY) {
            Thread.sleep(1);
        }
    }

    /** Ends a hold in this JVM and then in the node, and returns whether it still existed. */
    private boolean end(String name, long token) throws InterruptedException {
        // This break comes first so that the node records it even if the holder releases at once.
        if (!operator.breakLock(name, token, BreakOptions.graceful(Duration.ZERO, REASON))) {
            return false;
        }
        clients.endHold(token, new Break(IDENTITY, "", REASON), proxy.inOutage());
        operator.breakLock(name, token, BreakOptions.immediately(REASON));
        return true;
    }
}
