package io.github.lockd.internal.config;

import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.util.Text;
import javax.net.ssl.SSLContext;

/**
 * The TLS settings after the environment has filled in the defaults. Every component may be null.
 *
 * @param context the application's context, which excludes the files
 * @param ca the CA bundle; null selects the JVM's trust store
 * @param certificate the client's certificate chain
 * @param key the private key; null if it is in the certificate's file
 * @param serverName the name to verify; null selects the host of each endpoint
 */
record TlsSettings(SSLContext context, SettingFile ca, SettingFile certificate, SettingFile key, String serverName) {

    /** Returns null if TLS is off. It reads no file, and initializes no TLS class. */
    static TlsSettings resolve(SecuritySettings settings, boolean requiresTls, Environment environment) {
        if (Boolean.FALSE.equals(settings.tls())) {
            if (requiresTls) {
                throw new InvalidArgumentException("tls(false) cannot be combined with a tls:// or https:// endpoint");
            }
            if (settings.sslContext() != null) {
                throw new InvalidArgumentException("tls(false) cannot be combined with sslContext");
            }
            rejectFiles("tls(false)", settings);
            return null;
        }
        if (settings.sslContext() != null) {
            rejectFiles("sslContext", settings);
            return new TlsSettings(settings.sslContext(), null, null, null, serverName(settings, environment));
        }

        SettingFile ca = SettingFile.find("caFile", settings.caFile(), "LOCKD_CACERT", environment);
        SettingFile certificate = SettingFile.find("certFile", settings.certFile(), "LOCKD_CERT", environment);
        SettingFile key = SettingFile.find("keyFile", settings.keyFile(), "LOCKD_KEY", environment);
        if (key != null && certificate == null) {
            throw key.invalid("a key requires a certificate (set certFile or LOCKD_CERT)");
        }
        boolean isRequested = settings.tls() != null || environment.isTrue("LOCKD_TLS");
        if (!isRequested && !requiresTls && ca == null && certificate == null) {
            return null;
        }
        boolean hasKeyFile = key != null && !key.hasSamePath(certificate); // A pipe cannot be read twice.
        return new TlsSettings(null, ca, certificate, hasKeyFile ? key : null, serverName(settings, environment));
    }

    private static void rejectFiles(String setting, SecuritySettings settings) {
        if (settings.caFile() != null || settings.certFile() != null || settings.keyFile() != null) {
            throw new InvalidArgumentException(setting + " cannot be combined with caFile, certFile or keyFile");
        }
    }

    private static String serverName(SecuritySettings settings, Environment environment) {
        boolean isSet = settings.serverName() != null && !settings.serverName().isBlank();
        String setting = isSet ? "serverName" : "LOCKD_SERVER_NAME";
        String name = isSet ? settings.serverName().strip() : environment.get(setting);
        if (name != null && !Endpoint.isIpAddress(name) && !name.matches("[\\p{L}\\p{M}\\p{N}_.-]+")) {
            throw new InvalidArgumentException(
                    setting + " must be a host name or an IP address without a port, not " + Text.quote(name));
        }
        return name;
    }
}
