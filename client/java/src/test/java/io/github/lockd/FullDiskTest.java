package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.io.DataInputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.HexFormat;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Tests that requests which the cluster keeps postponing do not block releases and reads. */
@ExtendWith(LockdExtension.class)
class FullDiskTest {
    private static final int MORE_THAN_THE_WINDOW = 600;

    @Test
    void postponedRequestsBlockNothing(LockdNode node) throws Exception {
        try (ServerSocket listener = new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"));
                LockdClient client = node.clientBuilder().endpoints("127.0.0.1:" + listener.getLocalPort())
                        .ttl(Fixtures.LONG).timeout(Fixtures.LONG).build()) {
            AtomicBoolean isFull = new AtomicBoolean();
            Fixtures.Background.start(() -> serve(listener, node, isFull));
            Hold hold = client.getLock("held").acquire();
            isFull.set(true);
            List<CompletableFuture<Void>> postponed = IntStream.range(0, MORE_THAN_THE_WINDOW)
                    .mapToObj(i -> client.getLock("lock" + i).acquireAsync().thenAccept(Hold::close)).toList();
            hold.release();
            assertEquals(TokenStatus.FREE, client.checkToken("held", hold.token()));
            isFull.set(false);
            for (Future<Void> request : postponed) {
                request.get();
            }
        }
    }

    /**
     * Forwards one connection, but responds to each Acquire with "disk full" while the flag is set.
     */
    private static Void serve(ServerSocket listener, LockdNode node, AtomicBoolean isFull) throws IOException {
        int port = Integer.parseInt(node.endpoint().split(":")[1]);
        try (Socket client = listener.accept(); Socket server = new Socket("127.0.0.1", port)) {
            Fixtures.Background.start(() -> {
                while (true) {
                    write(client, read(server));
                }
            });
            while (true) {
                byte[] frame = read(client);
                if (frame[0] == 0x12 && isFull.get()) {
                    write(client, diskFull(frame));
                } else {
                    write(server, frame);
                }
            }
        }
    }

    /** Returns a Failure. The request ID follows the type and the header of a long array. */
    private static byte[] diskFull(byte[] acquire) {
        int idSize = acquire[4] >= 0 ? 1 : 1 + (1 << (acquire[4] & 3));
        return ByteBuffer.allocate(idSize + 6).put(HexFormat.of().parseHex("8195")).put(acquire, 4, idSize)
                .put(HexFormat.of().parseHex("6cc300a0")).array();
    }

    private static byte[] read(Socket socket) throws IOException {
        DataInputStream in = new DataInputStream(socket.getInputStream());
        return in.readNBytes(in.readInt());
    }

    private static void write(Socket socket, byte[] frame) throws IOException {
        byte[] bytes = ByteBuffer.allocate(Integer.BYTES + frame.length).putInt(frame.length).put(frame).array();
        synchronized (socket) {
            socket.getOutputStream().write(bytes);
        }
    }
}
