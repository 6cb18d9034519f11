package io.github.lockd.internal.net;

import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.wire.Message;
import java.io.IOException;
import java.nio.channels.SelectionKey;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;

/** A connection on the loop. It writes the frames of one iteration together. */
final class Link {
    final Message.Welcome welcome;
    long lastReceivedAt = Clock.now();
    /** The time since which the node owes proof that it reaches the leader, or 0. */
    long owesProofSince;
    boolean hasProved;

    private final Loop loop;
    private final Connection connection;
    private final Links owner;
    private final SelectionKey key;
    /** The attempts without a response, by request ID. */
    private final Map<Long, Sent> sent = new HashMap<>();
    /** The calls of those attempts. */
    private final Set<Call> awaited = new HashSet<>();
    private long lastId;
    private boolean isFlushDue;
    private boolean isClosed;

    Link(Loop loop, Greeted greeted, Links owner) throws IOException {
        this.loop = loop;
        this.owner = owner;
        connection = greeted.connection();
        welcome = greeted.welcome();
        key = connection.register(loop, this::onReady);
        loop.defer(this::onReady); // messages may have arrived together with Welcome
    }

    void send(byte[] frame) {
        connection.send(frame);
        flushSoon();
    }

    /** Sends a call, unless an attempt awaits its response here. A copy could cost a log entry. */
    void attempt(Call call, long now) {
        if (!awaited.add(call)) {
            return;
        }
        call.liveAttempts++;
        if (call.liveAttempts == 1) {
            call.firstSentAt = now;
        }
        lastId++;
        sent.put(lastId, new Sent(call, now));
        send(call.frame(lastId));
    }

    /** Removes and returns the attempt with a request ID, or returns null. */
    Sent takeAttempt(long id) {
        Sent attempt = sent.remove(id);
        if (attempt != null) {
            awaited.remove(attempt.call());
        }
        return attempt;
    }

    String localAddress() {
        return connection.localAddress();
    }

    void expectProof(long now) {
        if (owesProofSince == 0) {
            owesProofSince = now;
        }
    }

    void close() {
        isClosed = true;
        key.cancel();
        owner.dispose(connection);
    }

    private void onReady() {
        try {
            while (!isClosed) {
                Message message = connection.poll();
                if (message == null) {
                    flushSoon(); // the socket may have become writable, or TLS may have a reply
                    return;
                }
                if (message instanceof Message.Goodbye goodbye) {
                    throw new IOException(goodbye.text());
                }
                lastReceivedAt = Clock.now();
                owner.receive(this, message);
            }
        } catch (IOException e) {
            owner.fail(this, e);
        }
    }

    private void flushSoon() {
        if (!isFlushDue) {
            isFlushDue = true;
            loop.defer(this::flush);
        }
    }

    private void flush() {
        isFlushDue = false;
        if (isClosed) {
            return;
        }
        try {
            key.interestOps(connection.flush() ? SelectionKey.OP_READ : SelectionKey.OP_READ | SelectionKey.OP_WRITE);
        } catch (IOException e) {
            owner.fail(this, e);
        }
    }

    /** One attempt of a call. */
    record Sent(Call call, long at) {}
}
