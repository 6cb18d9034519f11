package io.github.lockd.internal.config;

import java.nio.file.Path;
import javax.net.ssl.SSLContext;

/** The security settings of a builder, before validation. A component is null if it is not set. */
public record SecuritySettings(
        Boolean tls,
        SSLContext sslContext,
        Path caFile,
        Path certFile,
        Path keyFile,
        String serverName,
        String credential,
        Path credentialFile,
        Boolean insecure) {

    /** Omits the components, because the credential is a secret. */
    @Override
    public String toString() {
        return "SecuritySettings";
    }
}
