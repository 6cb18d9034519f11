package io.github.lockd.internal.config;

import static io.github.lockd.internal.config.Securities.withFiles;
import static java.nio.charset.StandardCharsets.US_ASCII;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.util.List;
import javax.net.ssl.ExtendedSSLSession;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLHandshakeException;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class VerificationTest {
    private static Pki pki;
    private static TlsServer server;
    private static Secrets trusting;

    @BeforeAll
    static void createCertificates(@TempDir Path directory) throws Exception {
        pki = Pki.create(directory);
        pki.authority("other", null);
        server = new TlsServer(pki, "node");
        trusting = secrets(null, pki.file("ca.pem"), null);
    }

    @Test
    void acceptsTheNamesInTheCertificate() throws Exception {
        for (String host : List.of("n1.test", "N1.test.", "127.0.0.1", "[fe80::1%eth9]")) {
            assertTrue(server.accept(trusting, host).isValid());
        }
    }

    @Test
    void rejectsOtherNames() {
        for (String host : List.of("n2.test", "node", "127.0.0.2", "::1", "lockd_2", "my_zone.test")) {
            assertRejects(trusting, host);
        }
    }

    @Test
    void acceptsNamesWithAnUnderscore() throws Exception {
        for (String host : List.of("lockd_1", "LOCKD_1.", "n2.my_zone.test")) {
            assertTrue(server.accept(trusting, host).isValid());
        }
    }

    @Test
    void wildcardMatchesExactlyOneLabel() {
        assertTrue(NodeTrustManager.matches("a_b.zone.test", "*.Zone.test"));
        assertFalse(NodeTrustManager.matches("a.b_c.zone.test", "*.zone.test"));
        assertFalse(NodeTrustManager.matches(".my_zone.test", "*.my_zone.test"));
        assertFalse(NodeTrustManager.matches("a_b", "*"));
        assertFalse(NodeTrustManager.matches("a_b.zone.test", "a*.zone.test"));
        assertFalse(NodeTrustManager.matches(Character.toString(0x212a) + "_1", "k_1"));
    }

    @Test
    void rejectsAnUnknownCaForEveryName() {
        Secrets other = secrets(null, pki.file("other.pem"), null);
        for (String host : List.of("n1.test", "lockd_1")) {
            assertTrue(assertRejects(other, host).contains("other.pem"));
            assertTrue(assertRejects(secrets(null, null, null), host).contains("the JVM's trust store"));
        }
    }

    @Test
    void trustsEveryCaInABundle() throws Exception {
        Path bundle = pki.write(pki.text("other.pem", "ca.pem", "other.pem"));
        assertTrue(server.accept(secrets(null, bundle, null), "n1.test").isValid());
    }

    @Test
    void serverNameReplacesTheHost() throws Exception {
        assertEquals(List.of("n1.test"), sni(secrets(null, pki.file("ca.pem"), "n1.test"), "127.0.0.2"));
        assertEquals(List.of(), sni(secrets(null, pki.file("ca.pem"), "127.0.0.1"), "n2.test"));
        assertRejects(secrets(null, pki.file("ca.pem"), "n2.test"), "n1.test");
    }

    @Test
    void verifiesNamesWithTheApplicationsContext() throws Exception {
        SSLContext context = TlsServer.applicationContext(pki);
        assertEquals(List.of("n1.test"), sni(secrets(context, null, null), "n1.test"));
        assertRejects(secrets(context, null, null), "n2.test");
        assertRejects(secrets(context, null, null), "lockd_2");
        assertEquals(List.of("n1.test"), sni(secrets(context, null, "n1.test"), "lockd_1"));
    }

    @Test
    void sendsACertificateWhoseIssuerTheServerDoesNotList() throws Exception {
        pki.client("stranger", "other", Pki.P256);
        Security security = withFiles(pki.file("ca.pem"), pki.file("stranger.pem"), pki.file("stranger.key"));
        assertEquals("CN=stranger", server.authenticate(security.current()));
    }

    private static Secrets secrets(SSLContext context, Path ca, String serverName) {
        return Securities.of(new SecuritySettings(true, context, ca, null, null, serverName, null, null, null))
                .current();
    }

    private static String assertRejects(Secrets secrets, String host) {
        return assertThrows(SSLHandshakeException.class, () -> server.accept(secrets, host), host).getMessage();
    }

    private static List<String> sni(Secrets secrets, String host) throws Exception {
        ExtendedSSLSession session = (ExtendedSSLSession) server.accept(secrets, host);
        return session.getRequestedServerNames().stream().map(name -> new String(name.getEncoded(), US_ASCII)).toList();
    }
}
