package io.github.lockd.internal.config;

import static org.junit.jupiter.api.Assertions.fail;

import java.io.IOException;
import java.io.InputStream;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult.HandshakeStatus;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLSession;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

/** Performs TLS handshakes in memory. It accepts any client certificate, but lists only one CA. */
final class TlsServer {
    private static final int BUFFER_SIZE = 1 << 16;
    private static final int MAX_STEPS = 50;

    private final SSLContext context = SSLContext.getInstance("TLSv1.3");

    TlsServer(Pki pki, String name) throws GeneralSecurityException, IOException, InterruptedException {
        context.init(keyManagers(pki, name), new TrustManager[] {new AnyClient(authority(pki))}, null);
    }

    /** Loads a certificate and its key through a PKCS #12 key store. */
    static KeyManager[] keyManagers(Pki pki, String name)
            throws GeneralSecurityException, IOException, InterruptedException {
        pki.openssl("pkcs12 -export -in %1$s.pem -inkey %1$s.key -out %1$s.p12 -passout pass:test".formatted(name));
        char[] password = "test".toCharArray();
        KeyManagerFactory keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
        keys.init(KeyStore.getInstance(pki.file(name + ".p12").toFile(), password), password);
        return keys.getKeyManagers();
    }

    /** Returns a context that trusts the CA, as an application would build it. */
    static SSLContext applicationContext(Pki pki, KeyManager... keys) throws GeneralSecurityException, IOException {
        KeyStore store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        store.setCertificateEntry("ca", authority(pki));
        TrustManagerFactory trust = TrustManagerFactory.getInstance("PKIX");
        trust.init(store);
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(keys, trust.getTrustManagers(), null);
        return context;
    }

    /** Completes a handshake, and returns the server's session. */
    SSLSession accept(Secrets secrets, String endpoint) throws SSLException {
        SSLEngine client = secrets.newEngine(Endpoint.parse(endpoint));
        SSLEngine server = context.createSSLEngine();
        server.setUseClientMode(false);
        server.setWantClientAuth(true);
        ByteBuffer toServer = ByteBuffer.allocate(BUFFER_SIZE);
        ByteBuffer toClient = ByteBuffer.allocate(BUFFER_SIZE);
        client.beginHandshake();
        server.beginHandshake();
        for (int i = 0; i < MAX_STEPS; i++) {
            step(client, toClient, toServer);
            step(server, toServer, toClient);
            if (isDone(client) && isDone(server) && toClient.position() == 0) {
                return server.getSession();
            }
        }
        return fail("the handshake does not finish");
    }

    /** Completes a handshake, and returns the subject of the client's certificate. */
    String authenticate(Secrets secrets) throws SSLException {
        return accept(secrets, "n1.test").getPeerPrincipal().getName();
    }

    private static boolean isDone(SSLEngine engine) {
        return engine.getHandshakeStatus() == HandshakeStatus.NOT_HANDSHAKING;
    }

    private static void step(SSLEngine engine, ByteBuffer in, ByteBuffer out) throws SSLException {
        engine.wrap(ByteBuffer.allocate(0), out);
        engine.unwrap(in.flip(), ByteBuffer.allocate(BUFFER_SIZE));
        in.compact();
        for (Runnable task = engine.getDelegatedTask(); task != null; task = engine.getDelegatedTask()) {
            task.run();
        }
    }

    private static X509Certificate authority(Pki pki) throws GeneralSecurityException, IOException {
        try (InputStream in = Files.newInputStream(pki.file("ca.pem"))) {
            return (X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(in);
        }
    }

    private record AnyClient(X509Certificate listed) implements X509TrustManager {
        @Override
        public void checkClientTrusted(X509Certificate[] chain, String authType) {}

        @Override
        public void checkServerTrusted(X509Certificate[] chain, String authType) {
            throw new UnsupportedOperationException();
        }

        @Override
        public X509Certificate[] getAcceptedIssuers() {
            return new X509Certificate[] {listed};
        }
    }
}
