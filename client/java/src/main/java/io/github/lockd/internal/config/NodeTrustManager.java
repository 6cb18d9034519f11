package io.github.lockd.internal.config;

import io.github.lockd.internal.util.InvalidArgumentException;
import java.io.IOException;
import java.net.Socket;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.KeyStoreException;
import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.util.Collection;
import java.util.List;
import java.util.Locale;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509ExtendedTrustManager;

/**
 * Verifies nodes with the JDK's trust manager. If an engine has the JDK's name verification turned
 * off, this class verifies the name, so no handshake completes without that check.
 */
final class NodeTrustManager extends X509ExtendedTrustManager {
    private static final Integer DNS_NAME = 2; // GeneralName in RFC 5280

    private final X509ExtendedTrustManager delegate;
    private final String source;

    private NodeTrustManager(X509ExtendedTrustManager delegate, String source) {
        this.delegate = delegate;
        this.source = source;
    }

    /**
     * Returns a manager that trusts the given CAs, or the JVM's trust store if the list is null.
     *
     * @param source the origin of the CAs, for error messages
     */
    static NodeTrustManager create(List<X509Certificate> authorities, String source) {
        try {
            TrustManagerFactory factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
            factory.init(authorities == null ? null : newKeyStore(authorities));
            for (TrustManager manager : factory.getTrustManagers()) {
                if (manager instanceof X509ExtendedTrustManager) {
                    return new NodeTrustManager((X509ExtendedTrustManager) manager, source);
                }
            }
            throw new KeyStoreException("the security provider has no X509ExtendedTrustManager");
        } catch (GeneralSecurityException | IOException e) {
            throw new InvalidArgumentException(source + ": " + e.getMessage(), e);
        }
    }

    @Override
    public void checkServerTrusted(X509Certificate[] chain, String authType, SSLEngine engine)
            throws CertificateException {
        try {
            delegate.checkServerTrusted(chain, authType, engine);
        } catch (CertificateException e) {
            throw new CertificateException(e.getMessage() + " (using the CAs in " + source + ")", e);
        }
        if (!"HTTPS".equals(engine.getSSLParameters().getEndpointIdentificationAlgorithm())) {
            checkName(chain[0], engine.getPeerHost());
        }
    }

    @Override
    public void checkServerTrusted(X509Certificate[] chain, String authType, Socket socket)
            throws CertificateException {
        throw unsupported();
    }

    @Override
    public void checkServerTrusted(X509Certificate[] chain, String authType) throws CertificateException {
        throw unsupported();
    }

    @Override
    public void checkClientTrusted(X509Certificate[] chain, String authType, SSLEngine engine)
            throws CertificateException {
        throw unsupported();
    }

    @Override
    public void checkClientTrusted(X509Certificate[] chain, String authType, Socket socket)
            throws CertificateException {
        throw unsupported();
    }

    @Override
    public void checkClientTrusted(X509Certificate[] chain, String authType) throws CertificateException {
        throw unsupported();
    }

    @Override
    public X509Certificate[] getAcceptedIssuers() {
        return delegate.getAcceptedIssuers();
    }

    /** Compares DNS names as in RFC 9525: a wildcard stands for exactly the leftmost label. */
    static boolean matches(String host, String pattern) {
        // Case conversion maps some other characters to ASCII letters, such as the Kelvin sign.
        if (!host.matches("[\\w-]+(\\.[\\w-]+)*") || !pattern.matches("[\\w*.-]+")) {
            return false;
        }
        String name = host.toLowerCase(Locale.ROOT);
        String expected = pattern.toLowerCase(Locale.ROOT);
        int dot = name.indexOf('.');
        return expected.equals(name) || (dot > 0 && expected.equals("*" + name.substring(dot)));
    }

    private static void checkName(X509Certificate certificate, String host) throws CertificateException {
        Collection<List<?>> names = certificate.getSubjectAlternativeNames();
        if (names != null) {
            for (List<?> typeAndName : names) {
                if (DNS_NAME.equals(typeAndName.get(0)) && matches(host, (String) typeAndName.get(1))) {
                    return;
                }
            }
        }
        throw new CertificateException("the node's certificate is not valid for the name " + host);
    }

    private static KeyStore newKeyStore(List<X509Certificate> authorities)
            throws GeneralSecurityException, IOException {
        KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        for (int i = 0; i < authorities.size(); i++) {
            store.setCertificateEntry(Integer.toString(i), authorities.get(i));
        }
        return store;
    }

    private static CertificateException unsupported() {
        return new CertificateException("this trust manager verifies only the server of an SSLEngine");
    }
}
