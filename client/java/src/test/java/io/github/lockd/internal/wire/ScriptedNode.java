package io.github.lockd.internal.wire;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.DataInputStream;
import java.io.IOException;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.UUID;

/** One connection of a node whose responses a test writes. It ignores keepalives. */
public final class ScriptedNode implements AutoCloseable {
    private static final int KEEP_ALIVE = 0x04;
    private static final int READ_TIMEOUT_MILLIS = 30_000;

    private final Socket socket;

    /** Accepts a connection and completes the handshake. */
    public ScriptedNode(ServerSocket listener) throws IOException {
        listener.setSoTimeout(READ_TIMEOUT_MILLIS);
        socket = listener.accept();
        socket.setSoTimeout(READ_TIMEOUT_MILLIS);
        expect(0x01);
        UUID cluster = new UUID(1, 1);
        send(0x02, 1, cluster, cluster, 1, 0, 0, null, 1, List.of());
    }

    /** Returns the next request, which must have the given type. */
    public Received expect(int type) throws IOException {
        DataInputStream in = new DataInputStream(socket.getInputStream());
        while (true) {
            ByteBuffer frame = ByteBuffer.wrap(in.readNBytes(in.readInt()));
            int actual = frame.get();
            Object[] fields = (Object[]) Unpacker.unpack(frame);
            if (actual != KEEP_ALIVE) {
                assertEquals(type, actual, "message type");
                return new Received(fields);
            }
        }
    }

    public void throttle(int limit) throws IOException {
        send(0x4a, limit);
    }

    /** Sends a Reply, whose token is the request ID. */
    public void reply(Received request, int code) throws IOException {
        send(0x80, request.id(), 1, 0, List.of(code, request.id(), 0, 0, 0, 0, List.of(0, 0)));
    }

    public void failAsOverloaded(Received request, boolean noEffect) throws IOException {
        send(0x81, request.id(), 107, noEffect, 0, "");
    }

    private void send(int type, Object... fields) throws IOException {
        socket.getOutputStream().write(Packer.frame(type, fields));
    }

    @Override
    public void close() throws IOException {
        socket.close();
    }

    /** A request of the client. */
    public record Received(Object[] fields) {
        long id() throws MalformedException {
            return Fields.of(fields, 1).number();
        }

        public long seq() throws MalformedException {
            return header().skip(1).number();
        }

        public long acked() throws MalformedException {
            return header().skip(2).number();
        }

        /** Returns the lock names of an Acquire. */
        public List<String> names() throws MalformedException {
            return Fields.of(fields, 4).skip(3).list(Fields::string);
        }

        private Fields header() throws MalformedException {
            return Fields.of(fields, 3).skip(2).struct(4);
        }
    }
}
