package io.github.lockd.internal.config;

import static io.github.lockd.internal.config.Securities.assertInvalid;
import static io.github.lockd.internal.config.Securities.withFiles;
import static java.nio.charset.StandardCharsets.UTF_16BE;
import static java.nio.charset.StandardCharsets.UTF_16LE;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.charset.Charset;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class PemTest {
    private static final String BOM = Character.toString(0xfeff);
    private static final String NO_BREAK_SPACE = Character.toString(0xa0);

    private static Pki pki;
    private static TlsServer server;

    @BeforeAll
    static void createCertificates(@TempDir Path directory) throws Exception {
        pki = Pki.create(directory);
        pki.client("rsa", "ca", "RSA");
        pki.client("p521", "ca", "EC -pkeyopt ec_paramgen_curve:P-521");
        pki.client("ed25519", "ca", "ED25519");
        server = new TlsServer(pki, "node");
    }

    @Test
    void readsPkcs8Keys() throws Exception {
        for (String name : List.of("client", "rsa", "p521", "ed25519")) {
            assertEquals("CN=" + name, server.authenticate(load(name, pki.text(name + ".key")).current()));
        }
    }

    @Test
    void readsPkcs1AndSec1Keys() throws Exception {
        String parameters = pki.openssl("ecparam -name prime256v1");
        for (String name : List.of("client", "rsa", "p521")) {
            String key = pki.openssl("pkey -traditional -in " + name + ".key");
            assertTrue(key.matches("(?s)-----BEGIN (RSA|EC) PRIVATE KEY.*"));
            assertEquals("CN=" + name, server.authenticate(load(name, parameters + key).current()));
        }
    }

    @Test
    void sendsTheChainFromAFileThatStartsWithTheKey() throws Exception {
        pki.authority("intermediate", "ca");
        pki.client("leaf", "intermediate", Pki.P256);
        Path file = pki.write(pki.text("leaf.key", "leaf.pem", "intermediate.pem"));
        Secrets secrets = withFiles(pki.file("ca.pem"), file, null).current();
        assertEquals(2, server.accept(secrets, "n1.test").getPeerCertificates().length);
    }

    @Test
    void readsFilesFromEditorsAndShells() throws Exception {
        String text = pki.text("client.pem", "client.key");
        for (Charset charset : List.of(UTF_8, UTF_16LE, UTF_16BE)) {
            assertReads((BOM + text.replace("\n", "\r\n")).getBytes(charset));
        }
        for (String separator : List.of("", " ", "\r", "\n\t  ", " \n\n", "\n" + NO_BREAK_SPACE)) {
            assertReads(text.replace("\n", separator).getBytes(UTF_8));
        }
        assertReads(text.replace("-----BEGIN", "Bag Attributes\n" + BOM + "-----BEGIN").getBytes(UTF_8));
    }

    @Test
    void rejectsTheKeyOfAnotherCertificate() throws Exception {
        pki.openssl("genpkey -algorithm RSA -out rsa2.key");
        pki.openssl("genpkey -algorithm ED25519 -out ed2.key");
        assertInvalid(() -> load("client", pki.text("node.key")), "keyFile", "does not match", "client.pem");
        assertInvalid(() -> load("rsa", pki.text("rsa2.key")), "does not match");
        assertInvalid(() -> load("ed25519", pki.text("ed2.key")), "does not match");
        assertInvalid(() -> load("client", pki.text("rsa.key")), "does not match");
        assertInvalid(() -> load("client", pki.openssl("pkey -traditional -in p521.key")), "does not match");
        assertInvalid(() -> load("rsa", pki.openssl("pkey -traditional -in client.key")), "does not match");
    }

    @Test
    void explainsEncryptedKeys() throws Exception {
        for (String format : List.of("", " -traditional")) {
            String key = pki.openssl("pkey -in client.key -aes128 -passout pass:test" + format);
            assertInvalid(() -> load("client", key), "keyFile", "is encrypted", "openssl pkey");
        }
    }

    @Test
    void explainsDamagedKeysWithoutQuotingThem() throws Exception {
        String key = pki.text("client.key");
        String line = key.lines().skip(2).findFirst().orElseThrow();
        List<String> messages = List.of(
                assertInvalid(() -> load("client", key.substring(0, key.length() - 10)), "block 1 is incomplete"),
                assertInvalid(() -> load("client", key.replace(line, line + "!")), "not valid Base64"),
                assertInvalid(() -> load("client", key.replace(line, "")), "not a supported EC key"),
                assertInvalid(() -> load("client", key.replace("PRIVATE", "OPENSSH PRIVATE")), "not supported"),
                assertInvalid(() -> withFiles(null, pki.file("client.pem"), Path.of(key)), "not its content"));
        assertFalse(messages.toString().contains(line.substring(0, 8)));
    }

    @Test
    void explainsUnusableFiles() throws Exception {
        String ca = pki.text("ca.pem");
        assertInvalidCa(pki.file("missing"), "missing\": No such file");
        assertInvalidCa(pki.directory(), "Is a directory");
        assertInvalidCa(pki.write(""), "is empty");
        assertInvalidCa(pki.file("ca.key"), "no PEM certificate");
        assertInvalidCa(pki.write(ca + ca.substring(0, 15)), "block 2 is incomplete");
        assertInvalidCa(pki.write(ca.substring(0, 100) + ca), "block 1 is incomplete");
        assertInvalidCa(pki.write(ca + ca.replace("\nMII", "\nAII")), "certificate 2 is invalid");
        assertInvalid(() -> withFiles(null, pki.file("client.pem"), null), "certFile", "no PEM private key");
    }

    @Test
    void limitsTheFileSize() throws Exception {
        String ca = pki.text("ca.pem");
        String largest = ca + " ".repeat(TextFiles.MAX_SIZE - ca.length());
        assertTrue(withFiles(pki.write(largest), null, null).current().usesTls());
        assertInvalidCa(pki.write(largest + " "), "larger than 1048576 bytes");
    }

    private static Security load(String name, String key) throws Exception {
        return withFiles(pki.file("ca.pem"), pki.file(name + ".pem"), pki.write(key));
    }

    private static void assertReads(byte[] content) throws Exception {
        Path file = Files.write(pki.write(""), content);
        assertEquals("CN=client", server.authenticate(withFiles(pki.file("ca.pem"), file, null).current()));
    }

    private static void assertInvalidCa(Path file, String problem) {
        assertInvalid(() -> withFiles(file, null, null), "caFile", problem);
    }
}
