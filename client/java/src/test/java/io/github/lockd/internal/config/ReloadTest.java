package io.github.lockd.internal.config;

import static io.github.lockd.internal.config.Securities.withCredentialFile;
import static io.github.lockd.internal.config.Securities.withFiles;
import static java.nio.charset.StandardCharsets.UTF_8;
import static java.nio.file.StandardCopyOption.REPLACE_EXISTING;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import javax.net.ssl.SSLHandshakeException;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class ReloadTest {
    private static Pki pki;
    private static TlsServer server;

    @BeforeAll
    static void createCertificates(@TempDir Path directory) throws Exception {
        pki = Pki.create(directory);
        pki.client("renewed", "ca", Pki.P256);
        server = new TlsServer(pki, "node");
    }

    @Test
    void keepsTheCertificateUntilItsKeyMatches() throws Exception {
        Path certificate = pki.write(pki.text("client.pem"));
        Path key = pki.write(pki.text("client.key"));
        Security security = withFiles(pki.file("ca.pem"), certificate, key);
        Secrets first = security.current();
        assertSame(first, security.load());

        Files.writeString(certificate, pki.text("renewed.pem"));
        assertEquals("CN=client", server.authenticate(security.load()));
        Files.writeString(key, pki.text("renewed.key"));
        assertEquals("CN=renewed", server.authenticate(security.load()));
        assertEquals("CN=client", server.authenticate(first));
    }

    @Test
    void replacesTheCaWhileTheCertificateIsMissing() throws Exception {
        pki.authority("other", null);
        Path ca = pki.write(pki.text("ca.pem"));
        Path certificate = pki.write(pki.text("client.pem", "client.key"));
        Security security = withFiles(ca, certificate, null);
        Files.delete(certificate);
        assertEquals("CN=client", server.authenticate(security.load()));

        Files.writeString(ca, pki.text("other.pem"));
        assertThrows(SSLHandshakeException.class, () -> server.authenticate(security.load()));
    }

    @Test
    void keepsTheCredentialWhileItsFileIsUnusable() throws Exception {
        Path file = pki.write("first\n");
        Security security = withCredentialFile(file);
        for (String content : List.of("", "\n", "x".repeat(8193))) {
            Files.writeString(file, content);
            assertEquals("first", credential(security.load()));
        }
        Files.writeString(file, "second");
        assertEquals("first", credential(security.current()));
        assertEquals("second", credential(security.load()));
        assertEquals("second", credential(security.current()));
    }

    @Test
    void followsAReplacedSymbolicLink() throws Exception {
        Path link = Files.createSymbolicLink(pki.file("link"), pki.write("first"));
        Security security = withCredentialFile(link);
        Files.delete(link);
        Files.createSymbolicLink(link, pki.write("second"));
        assertEquals("second", credential(security.load()));
    }

    @Test
    void readsFilesOnAnInterruptedThread() throws Exception {
        Path file = pki.write("secret");
        Thread.currentThread().interrupt();
        try {
            assertEquals("secret", credential(withCredentialFile(file).current()));
        } finally {
            assertTrue(Thread.interrupted());
        }
    }

    @Test
    void readsAPipeOnce() throws Exception {
        Path pipe = pipe("once");
        Future<Path> writer = start(() -> Files.writeString(pipe, pki.text("client.pem", "client.key")));
        Security security = withFiles(pki.file("ca.pem"), pipe, pipe);
        writer.get();
        Files.delete(pipe);
        Files.writeString(pipe, pki.text("renewed.pem", "renewed.key"));
        assertEquals("CN=client", server.authenticate(security.load()));
    }

    @Test
    void aPipeAloneNeedsNoReload() throws Exception {
        Path pipe = pipe("alone");
        start(() -> Files.writeString(pipe, "secret"));
        assertFalse(withCredentialFile(pipe).hasFiles());
        assertTrue(withCredentialFile(pki.write("secret")).hasFiles());
        assertTrue(withFiles(pki.file("ca.pem"), null, null).hasFiles());
    }

    @Test
    void aBlockedReadDelaysNoOtherMethod() throws Exception {
        Path file = pki.write(pki.text("client.pem", "client.key"));
        Security security = withFiles(pki.file("ca.pem"), file, null);
        Files.move(pipe("blocked"), file, REPLACE_EXISTING);
        Future<Secrets> load = start(security::load);
        try (OutputStream writer = Files.newOutputStream(file)) { // waits for the reader
            assertEquals("CN=client", server.authenticate(security.current()));
            assertEquals("", security.certificateProblem());
            assertTrue(security.hasFiles());
            writer.write(pki.text("renewed.pem", "renewed.key").getBytes(UTF_8));
        }
        assertEquals("CN=renewed", server.authenticate(load.get()));
    }

    @Test
    void namesAnExpiredCertificateUntilItIsRenewed() throws Exception {
        pki.issue("expired", "ca", Pki.P256, 0, "extendedKeyUsage=clientAuth");
        Path file = pki.write(pki.text("expired.pem", "expired.key"));
        Security security = withFiles(null, file, null);
        String problem = security.certificateProblem();
        assertTrue(problem.startsWith("the client certificate " + file + " expired at 2"), problem);

        Files.writeString(file, pki.text("renewed.pem", "renewed.key"));
        security.load();
        assertEquals("", security.certificateProblem());
    }

    private static String credential(Secrets secrets) {
        return new String(secrets.credential(), UTF_8);
    }

    private static Path pipe(String name) throws Exception {
        Commands.run(pki.directory(), List.of("mkfifo", name));
        return pki.file(name);
    }

    private static <T> Future<T> start(Callable<T> action) {
        FutureTask<T> task = new FutureTask<>(action);
        Thread thread = new Thread(task);
        thread.setDaemon(true);
        thread.start();
        return task;
    }
}
