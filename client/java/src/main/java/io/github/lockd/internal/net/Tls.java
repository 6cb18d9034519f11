package io.github.lockd.internal.net;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.channels.SocketChannel;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult;
import javax.net.ssl.SSLException;

/** Runs TLS, including its handshake, over a non-blocking socket. */
final class Tls {
    private static final ByteBuffer NOTHING = ByteBuffer.allocate(0);

    private final SocketChannel channel;
    private final SSLEngine engine;
    private ByteBuffer received;
    private ByteBuffer unsent;

    Tls(SocketChannel channel, SSLEngine engine) throws SSLException {
        this.channel = channel;
        this.engine = engine;
        received = ByteBuffer.allocate(engine.getSession().getPacketBufferSize());
        unsent = ByteBuffer.allocate(0);
        engine.beginHandshake();
    }

    /**
     * Decrypts into a buffer that has room for a whole record. It returns the number of bytes, 0 if
     * the call would block, or -1 at the end of the stream.
     */
    int read(ByteBuffer plain) throws IOException {
        while (true) {
            if (status() == SSLEngineResult.HandshakeStatus.NEED_WRAP && !write(NOTHING)) {
                return 0;
            }
            SSLEngineResult result = engine.unwrap(received.flip(), plain);
            received.compact();
            if (result.bytesProduced() > 0) {
                return result.bytesProduced();
            } else if (result.getStatus() == SSLEngineResult.Status.CLOSED) {
                return -1;
            } else if (result.getStatus() == SSLEngineResult.Status.BUFFER_OVERFLOW) {
                throw new SSLException("the TLS record is too large");
            } else if (result.getStatus() == SSLEngineResult.Status.BUFFER_UNDERFLOW) {
                int count = fill();
                if (count <= 0) {
                    return count;
                }
            }
        }
    }

    /** Encrypts and sends as much as possible, and returns false if the socket is full. */
    boolean write(ByteBuffer plain) throws IOException {
        while (true) {
            if (unsent.hasRemaining()) {
                channel.write(unsent);
            }
            if (unsent.hasRemaining()) {
                return false;
            }
            if (status() != SSLEngineResult.HandshakeStatus.NEED_WRAP && !plain.hasRemaining()) {
                return true;
            }
            int size = engine.getSession().getPacketBufferSize();
            unsent = unsent.capacity() < size ? ByteBuffer.allocate(size) : unsent.clear();
            SSLEngineResult result = engine.wrap(plain, unsent);
            unsent.flip();
            if (result.getStatus() != SSLEngineResult.Status.OK) {
                throw new SSLException("the TLS connection is closed");
            } else if (result.bytesProduced() == 0) {
                return true; // the handshake continues after a read
            }
        }
    }

    private int fill() throws IOException {
        if (!received.hasRemaining()) { // the engine has accepted the length of a larger record
            received = ByteBuffer.allocate(2 * received.capacity()).put(received.flip());
        }
        return channel.read(received);
    }

    /**
     * Runs the engine's tasks. Those of the handshake, which call application code, run on a
     * worker.
     */
    private SSLEngineResult.HandshakeStatus status() {
        while (engine.getHandshakeStatus() == SSLEngineResult.HandshakeStatus.NEED_TASK) {
            engine.getDelegatedTask().run();
        }
        return engine.getHandshakeStatus();
    }
}
