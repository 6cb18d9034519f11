package io.github.lockd.internal.config;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;

/** Creates NAME.pem and NAME.key with OpenSSL, so that the files are independent of the parser. */
record Pki(Path directory) {
    static final String P256 = "EC -pkeyopt ec_paramgen_curve:P-256";
    private static final String CA = "basicConstraints=critical,CA:true";

    /** Creates the CA "ca", the node "node" and the client "client". */
    static Pki create(Path directory) throws IOException, InterruptedException {
        Pki pki = new Pki(directory);
        pki.authority("ca", null);
        pki.issue("node", "ca", P256, 1, "subjectAltName=DNS:n1.test,DNS:lockd_1,DNS:*.my_zone.test,"
                + "IP:127.0.0.1,IP:fe80::1");
        pki.client("client", "ca", P256);
        return pki;
    }

    /** Creates a CA, which is self-signed if the issuer is null. */
    void authority(String name, String issuer) throws IOException, InterruptedException {
        issue(name, issuer, P256, 1, CA);
    }

    void client(String name, String issuer, String algorithm) throws IOException, InterruptedException {
        issue(name, issuer, algorithm, 1, "extendedKeyUsage=clientAuth");
    }

    void issue(String name, String issuer, String algorithm, int days, String extension)
            throws IOException, InterruptedException {
        Files.writeString(file(name + ".ext"), extension);
        String signer = issuer == null ? "-signkey " + name + ".key"
                : "-CA %1$s.pem -CAkey %1$s.key -set_serial %2$d".formatted(issuer, name.hashCode() & 0xffffff);
        openssl("genpkey -out " + name + ".key -algorithm " + algorithm);
        openssl("req -new -key %1$s.key -subj /CN=%1$s -out %1$s.csr".formatted(name));
        openssl("x509 -req -in %1$s.csr -extfile %1$s.ext -out %1$s.pem -days %2$d %3$s".formatted(name, days, signer));
    }

    String openssl(String arguments) throws IOException, InterruptedException {
        return Commands.run(directory, List.of(("openssl " + arguments).split(" ")));
    }

    Path file(String name) {
        return directory.resolve(name);
    }

    /** Returns the concatenated content of files. */
    String text(String... names) throws IOException {
        StringBuilder text = new StringBuilder();
        for (String name : names) {
            text.append(Files.readString(file(name)));
        }
        return text.toString();
    }

    /** Writes a file with a new name. */
    Path write(String content) throws IOException {
        return Files.writeString(Files.createTempFile(directory, "file", ".pem"), content);
    }
}
