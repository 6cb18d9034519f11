package io.github.lockd.internal.config;

import javax.net.ssl.SSLEngine;

/** An immutable snapshot of the TLS settings and the credential, for new connections. */
public final class Secrets {
    private final byte[] credential;
    private final EngineFactory engines; // null if TLS is off

    Secrets(byte[] credential, EngineFactory engines) {
        this.credential = credential;
        this.engines = engines;
    }

    /** Returns the credential for Hello, or null if there is none. */
    public byte[] credential() {
        return credential == null ? null : credential.clone();
    }

    /** Returns whether connections start with a TLS handshake. */
    public boolean usesTls() {
        return engines != null;
    }

    /**
     * Returns an engine in client mode that verifies the node's certificate and name.
     *
     * @throws IllegalStateException if TLS is off
     */
    public SSLEngine newEngine(Endpoint endpoint) {
        if (engines == null) {
            throw new IllegalStateException("TLS is off");
        }
        return engines.newEngine(endpoint);
    }
}
