package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.ScriptedNode;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HexFormat;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Tests a credential file that changes during a handshake. */
class CredentialRotationTest {
    private static final String GOODBYE_UNAUTHENTICATED = "00000004039269a0";
    private static final int OPEN = 0x10;

    @Test
    void rejectionOfAReplacedCredentialIsRetried(@TempDir Path dir) throws Exception {
        Path file = Files.writeString(dir.resolve("credential"), "revoked");
        try (ServerSocket listener = new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"));
                LockdClient client = LockdClient.builder().endpoints("127.0.0.1:" + listener.getLocalPort())
                        .credentialFile(file).build()) {
            Future<Hold> request = client.getLock("a").acquireAsync();
            try (Socket first = listener.accept()) {
                Files.writeString(file, "renewed");
                first.getOutputStream().write(HexFormat.of().parseHex(GOODBYE_UNAUTHENTICATED));
                first.getInputStream().readAllBytes();
            }
            try (ScriptedNode node = new ScriptedNode(listener)) {
                node.reply(node.expect(OPEN), Codes.UNSUPPORTED);
                assertEquals(ErrorCode.UNSUPPORTED, Fixtures.failure(RejectedException.class, request).code());
            }
        }
    }
}
