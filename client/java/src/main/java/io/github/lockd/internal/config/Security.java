package io.github.lockd.internal.config;

/** Keeps the TLS settings and the credential of a client up to date with their files. */
public final class Security {
    private final TlsSource tls; // null if TLS is off
    private final Reloadable<byte[]> credential;
    private final boolean isLoopbackOnly;
    private final boolean hasCertificate;
    private volatile Secrets current;

    /**
     * Validates the settings and reads their files.
     *
     * @param requiresTls whether the scheme of an endpoint selects TLS
     * @throws IllegalArgumentException if a setting, a variable or a file is invalid
     */
    public Security(SecuritySettings settings, boolean requiresTls, Environment environment) {
        TlsSettings tlsSettings = TlsSettings.resolve(settings, requiresTls, environment);
        tls = tlsSettings == null ? null : new TlsSource(tlsSettings);
        credential = Credentials.from(settings, environment);
        boolean isInsecure = settings.insecure() == null ? environment.isTrue("LOCKD_INSECURE") : settings.insecure();
        isLoopbackOnly = tls == null && credential.get() != null && !isInsecure;
        hasCertificate = tlsSettings != null && tlsSettings.certificate() != null;
        current = snapshot();
    }

    /**
     * Reads the files again, and returns the secrets for a new connection. The result is the same
     * instance as before unless a file has changed. An unusable file causes one warning, and its
     * previous content stays in use.
     *
     * <p>This method can block. Calls must not overlap.
     */
    public Secrets load() {
        boolean tlsChanged = tls != null && tls.reload();
        boolean credentialChanged = credential.reload();
        if (tlsChanged || credentialChanged) {
            current = snapshot();
        }
        return current;
    }

    /** Returns the secrets that were loaded last. It never blocks. */
    public Secrets current() {
        return current;
    }

    /** Returns whether {@link #load} has any file to read. */
    public boolean hasFiles() {
        return credential.canChange() || (tls != null && tls.canChange());
    }

    /** Returns why the client certificate is not valid now, or "". It never blocks. */
    public String certificateProblem() {
        return tls == null ? "" : tls.certificateProblem();
    }

    /** Returns whether the credential would cross a network in plaintext beyond loopback. */
    public boolean isLoopbackOnly() {
        return isLoopbackOnly;
    }

    /** Names the setting whose absence may have made a node end the handshake, or returns "". */
    public String rejectionHint() {
        if (tls == null) {
            return "; if it requires TLS, set caFile or LOCKD_CACERT";
        }
        return hasCertificate ? ""
                : "; if it requires a client certificate, set certFile and keyFile, or LOCKD_CERT and LOCKD_KEY";
    }

    private Secrets snapshot() {
        return new Secrets(credential.get(), tls == null ? null : tls.engines());
    }
}
