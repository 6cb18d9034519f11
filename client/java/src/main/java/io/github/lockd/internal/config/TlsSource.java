package io.github.lockd.internal.config;

import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.util.Log;
import java.security.GeneralSecurityException;
import java.security.cert.X509Certificate;
import java.time.Instant;
import java.util.List;
import javax.net.ssl.KeyManager;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;

/** Builds the TLS context from its files, and replaces it when they change. */
final class TlsSource {
    private final TlsSettings settings;
    private final Reloadable<NodeTrustManager> trust; // no value with the application's context
    private final Reloadable<ClientKeyManager> keys; // no value without a client certificate
    private EngineFactory engines;

    TlsSource(TlsSettings settings) {
        this.settings = settings;
        trust = settings.context() == null ? readTrust(settings.ca()) : Reloadable.constant(null);
        keys = readKeys(settings.certificate(), settings.key());
        try {
            engines = settings.context() == null
                    ? newEngines()
                    : EngineFactory.forApplicationContext(settings.context(), settings.serverName());
        } catch (GeneralSecurityException e) {
            throw new InvalidArgumentException("tls: cannot create a context: " + e.getMessage(), e);
        }
    }

    EngineFactory engines() {
        return engines;
    }

    boolean canChange() {
        return trust.canChange() || keys.canChange();
    }

    /** Reads the files again, and returns whether {@link #engines} has changed. */
    boolean reload() {
        boolean trustChanged = trust.reload();
        boolean keysChanged = keys.reload();
        if (!trustChanged && !keysChanged) {
            return false;
        }
        try {
            // The new context has no cached sessions, which would resume with the old certificates.
            engines = newEngines();
            return true;
        } catch (GeneralSecurityException e) {
            Log.warn("cannot create a TLS context: " + e.getMessage() + "; using the previous certificates");
            return false;
        }
    }

    /** Explains a rejection, because the node's TLS alert does not identify the certificate. */
    String certificateProblem() {
        ClientKeyManager manager = keys.get();
        if (manager == null) {
            return "";
        }
        X509Certificate certificate = manager.certificate();
        Instant start = certificate.getNotBefore().toInstant();
        Instant end = certificate.getNotAfter().toInstant();
        Instant now = Instant.now();
        String subject = "the client certificate " + settings.certificate().path();
        if (now.isAfter(end)) {
            return subject + " expired at " + end;
        }
        return now.isBefore(start) ? subject + " is not valid before " + start : "";
    }

    private EngineFactory newEngines() throws GeneralSecurityException {
        KeyManager[] keyManagers = keys.get() == null ? null : new KeyManager[] {keys.get()};
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(keyManagers, new TrustManager[] {trust.get()}, null);
        return new EngineFactory(context, settings.serverName(), true);
    }

    private static Reloadable<NodeTrustManager> readTrust(SettingFile ca) {
        if (ca == null) {
            String source = "the JVM's trust store, because neither caFile nor LOCKD_CACERT is set";
            return Reloadable.constant(NodeTrustManager.create(null, source));
        }
        return new Reloadable<>(List.of(ca), contents -> {
            List<X509Certificate> authorities = new Pem(ca, contents[0]).certificates();
            return NodeTrustManager.create(authorities, ca.toString());
        });
    }

    private static Reloadable<ClientKeyManager> readKeys(SettingFile certificate, SettingFile key) {
        if (certificate == null) {
            return Reloadable.constant(null);
        }
        return new Reloadable<>(key == null ? List.of(certificate) : List.of(certificate, key), contents -> {
            Pem certificatePem = new Pem(certificate, contents[0]);
            Pem keyPem = key == null ? certificatePem : new Pem(key, contents[1]);
            List<X509Certificate> chain = certificatePem.certificates();
            return new ClientKeyManager(chain, PrivateKeys.read(keyPem, chain.get(0), certificate));
        });
    }
}
