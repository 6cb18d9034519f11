package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.ScriptedNode;
import io.github.lockd.internal.wire.ScriptedNode.Received;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** Tests the messages of a throttled client. Each test starts with one Acquire in flight. */
class OverloadTest {
    private static final int OPEN = 0x10;
    private static final int ACQUIRE = 0x12;
    private static final int RELEASE = 0x13;
    private static final int CANCEL = 0x14;
    private static final int RENEW_LEASE = 0x16;
    private static final int WINDOW = 512;

    private ServerSocket listener;
    private ScriptedNode node;
    private LockdClient client;
    private Hold hold;
    private Lease lease;
    private Future<Hold> firstCall;
    private Received first;

    @BeforeEach
    void throttleToOne() throws Exception {
        listener = listen();
        client = connect(listener);
        Future<Hold> held = acquire("held");
        Future<Lease> leased = client.getLock("leased").leaseAsync(Fixtures.LONG);
        firstCall = acquire("first");
        node = new ScriptedNode(listener);
        node.reply(node.expect(OPEN), Codes.OK);
        node.reply(expectAcquire("held"), Codes.GRANTED);
        node.reply(expectAcquire("leased"), Codes.GRANTED);
        first = expectAcquire("first");
        hold = held.get();
        lease = leased.get();
        node.throttle(1);
        assertNothingElseIsSent();
    }

    @AfterEach
    void stop() throws IOException {
        node.close();
        // The client waits for its timeout, and the port stays reserved until then.
        Fixtures.Background.start(() -> {
            client.close();
            listener.close();
            return null;
        });
    }

    private static ServerSocket listen() throws IOException {
        return new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"));
    }

    private static LockdClient connect(ServerSocket port) {
        return LockdClient.builder().endpoints("127.0.0.1:" + port.getLocalPort()).ttl(Fixtures.LONG).build();
    }

    private Future<Hold> acquire(String name) {
        return client.getLock(name).acquireAsync();
    }

    private Received expectAcquire(String name) throws IOException {
        Received request = node.expect(ACQUIRE);
        assertEquals(List.of(name), request.names());
        return request;
    }

    /** Renews twice, because the first renewal can be sent before the client reads a response. */
    private void assertNothingElseIsSent() throws Exception {
        for (int i = 0; i < 2; i++) {
            Future<Void> renewal = lease.renewAsync(Fixtures.LONG);
            node.reply(node.expect(RENEW_LEASE), Codes.OK);
            renewal.get();
        }
    }

    @Test
    void twoRepliesRaiseTheLimitByOne() throws Exception {
        List.of("a", "b", "c", "d").forEach(this::acquire);
        assertNothingElseIsSent();
        node.reply(first, Codes.QUEUED);
        Received second = expectAcquire("a");
        assertNothingElseIsSent();
        node.reply(second, Codes.GRANTED);
        expectAcquire("b");
        expectAcquire("c");
        assertNothingElseIsSent();
    }

    @Test
    void limitEndsWithTheLastReply() throws Exception {
        node.reply(first, Codes.GRANTED);
        firstCall.get();
        List.of("a", "b").forEach(this::acquire);
        expectAcquire("a");
        expectAcquire("b");
    }

    @Test
    void timeoutsInTheBacklogNameTheOverload() throws Exception {
        Future<Hold> timed = client.getLock("a").maxWait(Duration.ofMillis(1)).acquireAsync();
        assertTrue(Fixtures.failure(UnavailableException.class, timed).getMessage().contains("overloaded"));
        RunOnce job = client.runOnce("a", Fixtures.LONG).timeout(Duration.ofMillis(1));
        assertTrue(assertThrows(UnavailableException.class, () -> job.run(unused -> {}))
                .getMessage().contains("overloaded"));
        node.reply(first, Codes.GRANTED);
        assertNothingElseIsSent();
    }

    @Test
    void rejectedRequestIsNotOvertaken() throws Exception {
        acquire("first"); // waits in the backlog
        assertNothingElseIsSent();
        node.failAsOverloaded(first, true);
        node.reply(expectAcquire("first"), Codes.GRANTED);
        assertTrue(firstCall.get().isHeld());
    }

    @Test
    void requestBeyondTheClientsLimitFailsAtOnce() throws Exception {
        Future<Hold> last = null;
        for (int pending = 1; pending < 100_000; pending++) {
            last = acquire("a");
        }
        assertTrue(Fixtures.failure(UnavailableException.class, acquire("b")).getMessage().contains("overloaded"));
        assertTrue(last.cancel(false));
    }

    @Test
    void overdueReleasePrecedesLaterRequests() throws Exception {
        node.reply(first, Codes.GRANTED);
        firstCall.get();
        Future<Hold> timed = client.getLock("a").deadline(Instant.now().plus(Fixtures.SHORT)).acquireAsync();
        node.reply(expectAcquire("a"), Codes.GRANTED);
        Future<Void> returned = timed.get().releaseAsync();
        Received release = node.expect(RELEASE);
        returned.get();
        client.getLock("a").shared().acquireAsync();
        assertNothingElseIsSent();
        node.reply(release, Codes.OK);
        expectAcquire("a");
    }

    @Test
    void embargoIsNotBusy() throws Exception {
        node.reply(first, Codes.EMBARGO);
        assertEquals(ErrorKind.UNAVAILABLE, Fixtures.failure(LockdException.class, firstCall).kind());
    }

    @Test
    void fullWindowAloneFailsNoWait() throws Exception {
        node.reply(first, Codes.GRANTED);
        firstCall.get();
        acquire("oldest");
        Received oldest = expectAcquire("oldest");
        for (int i = 1; i < WINDOW; i++) {
            acquire("other");
            expectAcquire("other");
        }
        Future<Hold> timed = client.getLock("late").maxWait(Duration.ofMillis(1)).acquireAsync();
        assertThrows(TimeoutException.class, () -> timed.get(3500, TimeUnit.MILLISECONDS));
        node.reply(oldest, Codes.GRANTED);
        expectAcquire("late");
    }

    @Test
    void newestGoesFirstAfterACallerGaveUp() throws Exception {
        Thread.sleep(Fixtures.SHORT.toMillis()); // becomes the give-up time
        List.of("old", "new").forEach(this::acquire);
        firstCall.cancel(false);
        node.reply(node.expect(CANCEL), Codes.GRANTED);
        expectAcquire("new");
    }

    @Test
    void releaseGoesFirstWhenTheWindowIsFull() throws Exception {
        node.throttle(2 * WINDOW);
        for (int i = 1; i < WINDOW; i++) {
            acquire("a");
            expectAcquire("a");
        }
        acquire("backlogged");
        hold.releaseAsync();
        assertNothingElseIsSent();
        node.reply(first, Codes.GRANTED);
        node.expect(RELEASE);
    }

    @Test
    void leaseOutlastsItsTimeInTheBacklog() throws Exception {
        Future<Lease> late = client.getLock("a").leaseAsync(Fixtures.LONG);
        assertNothingElseIsSent();
        node.reply(first, Codes.GRANTED);
        node.reply(expectAcquire("a"), Codes.GRANTED);
        Duration ofLateLease = late.get().validFor();
        assertTrue(ofLateLease.compareTo(lease.validFor()) > 0, "the lease was sent after the other's renewal");
    }

    @Test
    void withdrawnRequestNeedsNoCancel() throws Exception {
        acquire("next");
        firstCall.cancel(false);
        Received cancel = node.expect(CANCEL);
        node.failAsOverloaded(first, true);
        node.failAsOverloaded(cancel, true);
        assertEquals(cancel.seq(), expectAcquire("next").acked());
        assertNothingElseIsSent();
    }

    @Test
    void cancelIsRetriedIfAnAttemptMayHaveTakenEffect() throws Exception {
        acquire("next");
        node.failAsOverloaded(first, false);
        Received retry = expectAcquire("first");
        firstCall.cancel(false);
        Received cancel = node.expect(CANCEL);
        node.failAsOverloaded(retry, true);
        node.failAsOverloaded(cancel, true);
        assertEquals(cancel.seq(), node.expect(CANCEL).seq());
    }

    @Test
    void returnToTheFirstConnectionRepeatsNothing() throws Exception {
        try (ScriptedNode second = new ScriptedNode(listener)) { // the first is silent meanwhile
            assertEquals(first.seq(), second.expect(ACQUIRE).seq());
        }
        assertNothingElseIsSent();
        node.reply(first, Codes.GRANTED);
        assertTrue(firstCall.get().isHeld());
    }

    @Test
    void clientWithoutASessionFailsOverAfterAPartialResponse() throws Exception {
        try (ServerSocket port = listen(); LockdClient sessionless = connect(port)) {
            for (int i = 0; i < 2; i++) {
                Fixtures.Background.start(() -> sessionless.renewLease(lease.ref(), Fixtures.LONG));
            }
            try (ScriptedNode failing = new ScriptedNode(port)) {
                failing.expect(RENEW_LEASE);
                failing.reply(failing.expect(RENEW_LEASE), Codes.GONE);
                try (ScriptedNode second = new ScriptedNode(port)) {
                    second.expect(RENEW_LEASE);
                }
            }
        }
    }
}
