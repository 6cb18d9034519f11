package io.github.lockd.internal.config;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import io.github.lockd.Hold;
import io.github.lockd.LockdClient;
import io.github.lockd.LockdClientBuilder;
import java.io.BufferedReader;
import java.io.IOException;
import java.net.InetAddress;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.api.io.TempDir;

/** Connects to a node that requires mTLS, with certificates from {@code lockd tls}. */
@EnabledIfEnvironmentVariable(named = "LOCKD_BINARY", matches = ".+", disabledReason = "LOCKD_BINARY is not set")
class TlsNodeTest {
    private static final Pattern CLIENT_ADDRESS = Pattern.compile("\"client\":\"127\\.0\\.0\\.1:([1-9]\\d*)\"");

    private static Pki pki;
    private static Process node;
    private static String port;

    @BeforeAll
    static void startNode(@TempDir Path directory) throws Exception {
        pki = new Pki(directory);
        for (String arguments : List.of("tls ca", "tls node lockd_1", "tls client billing")) {
            Commands.run(directory, lockd(arguments));
        }
        node = Commands.prepare(directory, lockd("serve --dev --stop-at-eof --log-format=json --listen-http=off"
                + " --listen-client=127.0.0.1:0 --listen-raft=127.0.0.1:0"
                + " --tls-cert=lockd_1.pem --tls-key=lockd_1.key --tls-ca=ca.pem --tls-client-ca=ca.pem")).start();
        port = awaitPort();
    }

    @AfterAll
    static void stopNode() throws InterruptedException {
        if (node != null) {
            node.destroyForcibly().waitFor();
        }
    }

    @Test
    void acceptsPemFilesAndANameWithAnUnderscore() throws Exception {
        assertLocks("pkcs8", builder().caFile(pki.file("ca.pem"))
                .certFile(pki.file("billing.pem")).keyFile(pki.file("billing.key")));
    }

    @Test
    void acceptsASec1KeyInTheCertificatesFile() throws Exception {
        Path file = pki.write(pki.text("billing.pem") + pki.openssl("pkey -traditional -in billing.key"));
        assertLocks("sec1", builder().caFile(pki.file("ca.pem")).certFile(file));
    }

    @Test
    void acceptsAContextWithAKeyStore() throws Exception {
        SSLContext context = TlsServer.applicationContext(pki, TlsServer.keyManagers(pki, "billing"));
        assertLocks("context", builder().sslContext(context).serverName("node.lockd.lockd"));
    }

    private static LockdClientBuilder builder() {
        return LockdClient.builder().endpoints("lockd_1:" + port)
                .resolver(host -> InetAddress.getAllByName("127.0.0.1"));
    }

    private static void assertLocks(String name, LockdClientBuilder builder) throws InterruptedException {
        try (LockdClient client = builder.build(); Hold hold = client.getLock(name).acquire()) {
            assertTrue(hold.isHeld());
        }
    }

    private static List<String> lockd(String arguments) {
        List<String> command = new ArrayList<>(List.of(arguments.split(" ")));
        command.add(0, System.getenv("LOCKD_BINARY"));
        return command;
    }

    private static String awaitPort() throws IOException {
        BufferedReader output = node.inputReader(UTF_8);
        StringBuilder log = new StringBuilder();
        for (String line = output.readLine(); line != null; line = output.readLine()) {
            Matcher address = CLIENT_ADDRESS.matcher(line);
            if (address.find()) {
                return address.group(1);
            }
            log.append(line).append('\n');
        }
        return fail("the node exited:\n" + log);
    }
}
