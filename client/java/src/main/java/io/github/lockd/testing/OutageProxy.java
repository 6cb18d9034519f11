package io.github.lockd.testing;

import static java.nio.charset.StandardCharsets.US_ASCII;

import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.Threads;
import java.io.Closeable;
import java.io.IOException;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** Forwards the connections of the code under test to a node, except during an outage. */
final class OutageProxy implements AutoCloseable {
    static final String HOST = "127.0.0.1";

    private static final int BACKLOG = 1024;

    private final ServerSocket listener;
    private final Set<Socket> clients = ConcurrentHashMap.newKeySet();
    private volatile boolean outage;

    /** Listens on a free port. Connections wait until {@link #forwardTo} is called. */
    OutageProxy() {
        try {
            listener = new ServerSocket(0, BACKLOG, new InetSocketAddress(HOST, 0).getAddress());
        } catch (IOException e) {
            throw new UncheckedIOException("cannot listen on " + HOST, e);
        }
    }

    String endpoint() {
        return HOST + ":" + listener.getLocalPort();
    }

    void forwardTo(int port) {
        Threads.daemon("lockd-test-proxy", () -> accept(port)).start();
    }

    boolean inOutage() {
        return outage;
    }

    /** Closes all connections, and rejects new ones until the outage ends. */
    void startOutage() {
        outage = true;
        clients.forEach(OutageProxy::closeQuietly);
    }

    void endOutage() {
        outage = false;
    }

    @Override
    public void close() {
        closeQuietly(listener);
        startOutage();
    }

    private void accept(int port) {
        try {
            while (true) {
                Socket client = listener.accept();
                Threads.daemon("lockd-test-proxy", () -> serve(client, port)).start();
            }
        } catch (IOException e) {
            if (!listener.isClosed()) {
                Log.warn("the test node no longer accepts connections", e);
            }
        }
    }

    private void serve(Socket client, int port) {
        // Adding the socket before reading the flag ensures that no connection escapes an outage.
        clients.add(client);
        try (client; Socket node = new Socket(Proxy.NO_PROXY)) {
            if (outage) {
                reject(client);
                return;
            }
            node.connect(new InetSocketAddress(HOST, port));
            node.setTcpNoDelay(true);
            client.setTcpNoDelay(true);
            Threads.daemon("lockd-test-proxy", () -> copy(node, client)).start();
            copy(client, node);
        } catch (IOException e) {
            Log.debug("the test node dropped a connection: " + e);
        } finally {
            clients.remove(client);
        }
    }

    /** Sends a Goodbye that names the cause. A bare close would suggest wrong TLS settings. */
    private static void reject(Socket client) throws IOException {
        byte[] text = "the test called disconnect()".getBytes(US_ASCII);
        // The type Goodbye, an array of two, the code "no leader" and the header of a short string.
        byte[] header = {0x03, (byte) 0x92, 109, (byte) (0xa0 | text.length)};
        int length = header.length + text.length;
        ByteBuffer frame = ByteBuffer.allocate(Integer.BYTES + length).putInt(length).put(header).put(text);
        client.getOutputStream().write(frame.array());
        // Closing a socket with unread data would reset the connection, and discard the frame.
        client.shutdownOutput();
        client.getInputStream().transferTo(OutputStream.nullOutputStream());
    }

    private static void copy(Socket from, Socket to) {
        try (from; to) {
            from.getInputStream().transferTo(to.getOutputStream());
        } catch (IOException e) {
            Log.debug("a connection to the test node ended: " + e);
        }
    }

    private static void closeQuietly(Closeable socket) {
        try {
            socket.close();
        } catch (IOException e) {
            Log.warn("cannot close a socket of the test node", e);
        }
    }
}
