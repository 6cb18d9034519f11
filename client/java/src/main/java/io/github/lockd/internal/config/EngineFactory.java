package io.github.lockd.internal.config;

import io.github.lockd.internal.util.InvalidArgumentException;
import java.util.List;
import javax.net.ssl.SNIHostName;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLParameters;

/**
 * Creates engines that verify the name of a node.
 *
 * @param serverName the name to verify, or null for the host of each endpoint
 * @param hasNodeTrustManager whether the context uses a {@link NodeTrustManager}
 */
record EngineFactory(SSLContext context, String serverName, boolean hasNodeTrustManager) {

    static EngineFactory forApplicationContext(SSLContext context, String serverName) {
        try {
            context.createSSLEngine();
        } catch (IllegalStateException | UnsupportedOperationException e) {
            throw new InvalidArgumentException("sslContext is not usable: " + e.getMessage(), e);
        }
        return new EngineFactory(context, serverName, false);
    }

    SSLEngine newEngine(Endpoint endpoint) {
        String name = Endpoint.withoutZone(serverName == null ? endpoint.host() : serverName);
        if (name.length() > 1 && name.endsWith(".")) {
            name = name.substring(0, name.length() - 1);
        }
        SSLEngine engine = context.createSSLEngine(name, endpoint.port());
        engine.setUseClientMode(true);
        SSLParameters parameters = engine.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm("HTTPS");
        try {
            parameters.setServerNames(Endpoint.isIpAddress(name) ? List.of() : List.of(new SNIHostName(name)));
        } catch (IllegalArgumentException e) {
            // The JDK rejects names with an underscore, both in SNI and in its verification.
            // NodeTrustManager verifies them instead. With any other trust manager, the JDK's
            // verification stays on and fails the handshake.
            parameters.setServerNames(List.of());
            if (hasNodeTrustManager) {
                parameters.setEndpointIdentificationAlgorithm("");
            }
        }
        engine.setSSLParameters(parameters);
        return engine;
    }
}
