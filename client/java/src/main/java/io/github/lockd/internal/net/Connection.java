package io.github.lockd.internal.net;

import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.wire.Decoder;
import io.github.lockd.internal.wire.Message;
import java.io.EOFException;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.SocketTimeoutException;
import java.net.StandardSocketOptions;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLException;

/**
 * Exchanges frames over a non-blocking socket. One thread at a time uses a connection, and never a
 * thread of the application, whose interrupt could close the socket.
 */
public final class Connection implements AutoCloseable {
    private static final int LENGTH_SIZE = Integer.BYTES;
    private static final int MAX_FRAME_SIZE = 1 << 20;
    /** The free space before each read, which suffices for any TLS record. */
    private static final int READ_SIZE = 40 << 10;

    private final SocketChannel channel;
    private ByteBuffer received = ByteBuffer.allocate(0);
    private ByteBuffer unsent = ByteBuffer.allocate(1 << 12);
    private Tls tls; // null without TLS
    private Selector selector; // null unless a thread waits on this connection

    private Connection() throws IOException {
        channel = SocketChannel.open();
    }

    /** Opens a TCP connection. The timeout is in nanoseconds. */
    static Connection open(InetSocketAddress address, long timeout) throws IOException, InterruptedException {
        Connection connection = new Connection();
        try {
            connection.connect(address, Clock.now() + timeout);
            return connection;
        } catch (IOException | InterruptedException | RuntimeException e) {
            connection.close();
            throw e;
        }
    }

    private void connect(InetSocketAddress address, long deadline) throws IOException, InterruptedException {
        channel.configureBlocking(false);
        channel.setOption(StandardSocketOptions.TCP_NODELAY, true);
        channel.connect(address);
        while (!channel.finishConnect()) {
            await(SelectionKey.OP_CONNECT, deadline);
        }
    }

    /** Returns the local address as IP:port. */
    String localAddress() {
        String ip = channel.socket().getLocalAddress().getHostAddress();
        return (ip.contains(":") ? "[" + ip + "]" : ip) + ":" + channel.socket().getLocalPort();
    }

    /** Encrypts all further traffic. */
    void startTls(SSLEngine engine) throws SSLException {
        tls = new Tls(channel, engine);
    }

    /** Hands the connection to the loop. */
    SelectionKey register(Loop loop, Runnable onReady) throws IOException {
        closeSelector();
        return loop.register(channel, onReady);
    }

    /** Queues a frame for the next {@link #flush} or {@link #receive}. */
    public void send(byte[] frame) {
        if (unsent.remaining() < frame.length) {
            unsent = ByteBuffer.allocate(2 * (unsent.position() + frame.length)).put(unsent.flip());
        }
        unsent.put(frame);
    }

    /** Writes the queued frames, and returns false if the socket is full. */
    boolean flush() throws IOException {
        unsent.flip();
        try {
            if (tls != null) {
                return tls.write(unsent);
            }
            return !unsent.hasRemaining() || channel.write(unsent) == unsent.limit();
        } finally {
            unsent.compact();
        }
    }

    /** Returns the next message, or null if it has not arrived. */
    Message poll() throws IOException {
        while (true) {
            if (received.remaining() >= LENGTH_SIZE) {
                int size = received.getInt(received.position());
                if (size < 2 || size > MAX_FRAME_SIZE) {
                    throw new IOException("the peer is not a lockd node, or requires TLS");
                }
                int start = received.position() + LENGTH_SIZE;
                if (received.limit() - start >= size) {
                    received.position(start + size);
                    return Decoder.decode(received.slice(start, size));
                }
            }
            if (!fill()) {
                return null;
            }
        }
    }

    /** Flushes, and waits for the next message for at most {@code timeout} nanoseconds. */
    public Message receive(long timeout) throws IOException, InterruptedException {
        long deadline = Clock.now() + timeout;
        while (true) {
            Message message = poll();
            if (message != null) {
                return message;
            }
            await(flush() ? SelectionKey.OP_READ : SelectionKey.OP_READ | SelectionKey.OP_WRITE, deadline);
        }
    }

    private boolean fill() throws IOException {
        received.compact();
        if (received.remaining() < READ_SIZE) {
            received = ByteBuffer.allocate(2 * received.position() + READ_SIZE).put(received.flip());
        }
        int count = tls == null ? channel.read(received) : tls.read(received);
        received.flip();
        if (count < 0) {
            throw new EOFException("the node closed the connection");
        }
        return count > 0;
    }

    private void await(int operations, long deadline) throws IOException, InterruptedException {
        long left = deadline - Clock.now();
        if (left <= 0) {
            throw new SocketTimeoutException("no response");
        }
        if (selector == null) {
            selector = Selector.open();
        }
        channel.register(selector, operations);
        selector.select(1 + left / Clock.MILLISECOND);
        selector.selectedKeys().clear();
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
    }

    private void closeSelector() throws IOException {
        if (selector != null) {
            selector.close();
            selector = null;
        }
    }

    @Override
    public void close() {
        try (channel) {
            closeSelector();
        } catch (IOException e) {
            Log.debug("close a connection: " + e);
        }
    }
}
