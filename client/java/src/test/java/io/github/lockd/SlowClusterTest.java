package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.io.DataInputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HexFormat;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.function.Predicate;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Tests late responses, and requests that the cluster postpones for a full disk or a quota. */
@ExtendWith(LockdExtension.class)
class SlowClusterTest {
    private static final int OPEN = 0x10;
    private static final int ACQUIRE = 0x12;
    private static final int REVOKED = 0x41;
    private static final int MORE_THAN_THE_WINDOW = 600;

    private ServerSocket listener;
    /** Selects the frame types to which the proxy responds with "disk full". */
    private volatile Predicate<Byte> isRejected = type -> false;
    private volatile Duration responseDelay = Duration.ZERO;
    /** The proxy withholds the node's messages until this future completes. */
    private volatile Future<Void> delivery = CompletableFuture.completedFuture(null);

    @BeforeEach
    void startProxy(LockdNode node) throws IOException {
        listener = new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"));
        Fixtures.Background.start(() -> {
            while (true) {
                Socket client = listener.accept();
                Fixtures.Background.start(() -> serve(client, node));
            }
        });
    }

    @AfterEach
    void stopProxy() throws IOException {
        listener.close();
    }

    private LockdClientBuilder proxied() {
        return LockdClient.builder().endpoints("127.0.0.1:" + listener.getLocalPort());
    }

    @Test
    void postponedRequestsBlockNoReleaseOrRead() throws Exception {
        try (LockdClient client = proxied().ttl(Fixtures.LONG).timeout(Duration.ofSeconds(30)).build()) {
            Hold hold = client.getLock("held").acquire();
            isRejected = type -> type == ACQUIRE;
            List<CompletableFuture<Void>> postponed = IntStream.range(0, MORE_THAN_THE_WINDOW)
                    .mapToObj(i -> client.getLock("lock" + i).acquireAsync().thenAccept(Hold::close)).toList();
            hold.release();
            assertEquals(TokenStatus.FREE, client.checkToken("held", hold.token()));
            isRejected = type -> false;
            for (Future<Void> request : postponed) {
                request.get();
            }
        }
    }

    /** Another client with the same TTL opens its session between the two attempts. */
    @Test
    void validityDoesNotCountFromARejectedAttempt(LockdNode node) throws Exception {
        try (LockdClient client = proxied().ttl(Fixtures.LONG).build();
                LockdClient other = LockdClient.builder().endpoints(node.endpoint()).ttl(Fixtures.LONG).build()) {
            CompletableFuture<Hold> between = new CompletableFuture<>();
            isRejected = type -> type == OPEN && !between.isDone()
                    && between.complete(other.getLock("b").acquireAsync().join());
            try (Hold hold = client.getLock("a").acquire(); Hold earlier = between.join()) {
                assertTrue(hold.validFor().compareTo(earlier.validFor()) > 0);
            }
        }
    }

    @Test
    void leaseDoesNotCountFromALateGrant(LockdNode node) throws Exception {
        try (LockdClient client = proxied().ttl(Fixtures.LONG).build();
                EventStream<LockEvent> events = node.otherClient().watch(Watch.lock("a"))) {
            client.getLock("opens the session").acquire().close();
            CompletableFuture<Void> resume = new CompletableFuture<>();
            delivery = resume;
            Future<Boolean> isHeld = client.getLock("a").leaseAsync(Duration.ofMillis(500))
                    .handle((lease, error) -> lease != null && lease.isHeld());
            assertEquals(LockEvent.Kind.GRANTED, events.take().kind());
            assertEquals(LockEvent.Kind.ENDED, events.take().kind());
            resume.complete(null);
            assertFalse(isHeld.get());
        }
    }

    @Test
    void lateTakeoverFails(LockdNode node) throws Exception {
        try (LockdClient client = proxied().ttl(Fixtures.LONG).timeout(Fixtures.LONG).build()) {
            LeaseRef ref = client.getLock("a").lease(Fixtures.LONG).ref();
            CompletableFuture<Void> resume = new CompletableFuture<>();
            delivery = resume;
            Future<Lease> takeover = Fixtures.Background.start(() -> client.takeLease(ref, Duration.ofMillis(100)));
            Fixtures.awaitLock(node, "a", 0, 0);
            resume.complete(null);
            Fixtures.failure(LockLostException.class, takeover);
        }
    }

    /** With this TTL, a client without a session tries another connection after 200 ms. */
    @Test
    void slowResponseArrivesDespiteFailovers() throws Exception {
        responseDelay = Duration.ofSeconds(1);
        try (LockdClient client = proxied().ttl(Duration.ofSeconds(1)).timeout(Duration.ofSeconds(15)).build()) {
            assertEquals(TokenStatus.FREE, client.checkToken("a", 1));
        }
    }

    private Void serve(Socket client, LockdNode node) throws IOException {
        int port = Integer.parseInt(node.endpoint().split(":")[1]);
        try (client; Socket server = new Socket("127.0.0.1", port)) {
            Fixtures.Background.start(() -> {
                while (true) {
                    // The client must not discover an address that bypasses this proxy.
                    byte[] frame = new String(read(server), StandardCharsets.ISO_8859_1)
                            .replace(node.endpoint(), "127.0.0.1:" + listener.getLocalPort())
                            .getBytes(StandardCharsets.ISO_8859_1);
                    delivery.get();
                    // Even a sleep of 0 ms yields the processor, which is slow on a busy machine.
                    if (frame[0] < 0 && !responseDelay.isZero()) {
                        Thread.sleep(responseDelay.toMillis());
                    }
                    if (frame[0] != REVOKED) { // its delivery is best effort
                        write(client, frame);
                    }
                }
            });
            while (true) {
                byte[] frame = read(client);
                if (isRejected.test(frame[0])) {
                    write(client, diskFull(frame));
                } else {
                    write(server, frame);
                }
            }
        }
    }

    /** Returns a Failure without effect. The request's ID follows its type and its array header. */
    private byte[] diskFull(byte[] request) {
        int id = request[0] == ACQUIRE ? 4 : 2;
        int idSize = request[id] >= 0 ? 1 : 1 + (1 << (request[id] & 3));
        return ByteBuffer.allocate(idSize + 14).put(HexFormat.of().parseHex("8195")).put(request, id, idSize)
                .put(HexFormat.of().parseHex("6cc3cf")).putLong(0).put((byte) 0xa0).array();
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
