package io.github.lockd.internal.config;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.lockd.internal.util.InvalidArgumentException;
import java.util.List;

/** Reads the secret that a client sends in Hello. */
final class Credentials {
    private static final int MAX_SIZE = 8192;

    private Credentials() {}

    /** Returns the configured credential, whose value is null if there is none. */
    static Reloadable<byte[]> from(SecuritySettings settings, Environment environment) {
        if (settings.credential() != null) {
            if (settings.credentialFile() != null) {
                throw new InvalidArgumentException("credential cannot be combined with credentialFile");
            }
            return Reloadable.constant(parse("credential", settings.credential().getBytes(UTF_8)));
        }
        SettingFile file =
                SettingFile.find("credentialFile", settings.credentialFile(), "LOCKD_CREDENTIAL_FILE", environment);
        if (file == null) {
            return Reloadable.constant(null);
        }
        return new Reloadable<>(List.of(file), contents -> parse(file + ": the credential", contents[0]));
    }

    private static byte[] parse(String subject, byte[] text) {
        // ISO 8859-1 preserves every byte, so the credential does not have to be valid UTF-8.
        byte[] credential = new String(text, ISO_8859_1).replaceAll("\\A\\s+|(?<!\\s)\\s+\\z", "").getBytes(ISO_8859_1);
        if (credential.length == 0) {
            throw new InvalidArgumentException(subject + " is empty");
        }
        if (credential.length > MAX_SIZE) {
            throw new InvalidArgumentException(subject + " is longer than " + MAX_SIZE + " bytes");
        }
        return credential;
    }
}
