package io.github.lockd.internal.config;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayInputStream;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The blocks of a PEM file (RFC 7468). Text between blocks is ignored, and so are line breaks and
 * indentation. An incomplete block is an error, because the file may be partly written. Error
 * messages never quote the content.
 */
final class Pem {
    private static final Pattern BOUNDARY = Pattern.compile("-----(?<kind>BEGIN|END) (?<label>[A-Z0-9 ]{1,64})-----");
    private static final Pattern SPACE = Pattern.compile("[\\s\\h]+");

    private final SettingFile file;
    private final List<Block> blocks = new ArrayList<>();

    /** A block whose body is still in Base64. */
    record Block(String label, String body) {}

    Pem(SettingFile file, byte[] content) {
        this.file = file;
        String text = new String(content, UTF_8);
        Matcher boundary = BOUNDARY.matcher(text);
        int end = 0;
        while (boundary.find()) {
            String label = boundary.group("label");
            int start = boundary.end();
            boolean isBegin = boundary.group("kind").equals("BEGIN");
            if (!isBegin || !boundary.find() || !boundary.group().equals("-----END " + label + "-----")) {
                throw incomplete();
            }
            blocks.add(new Block(label, text.substring(start, boundary.start())));
            end = boundary.end();
        }
        if (text.indexOf("-----BEGIN", end) >= 0) {
            throw incomplete();
        }
    }

    SettingFile file() {
        return file;
    }

    /** Returns the certificates in the order of the file. There is at least one. */
    List<X509Certificate> certificates() {
        List<X509Certificate> certificates = new ArrayList<>();
        try {
            CertificateFactory factory = CertificateFactory.getInstance("X.509");
            for (Block block : blocks) {
                if (block.label().equals("CERTIFICATE")) {
                    ByteArrayInputStream der = new ByteArrayInputStream(decode(block));
                    certificates.add((X509Certificate) factory.generateCertificate(der));
                }
            }
        } catch (CertificateException e) {
            throw file.invalid("certificate " + (certificates.size() + 1) + " is invalid: " + e.getMessage(), e);
        }
        if (certificates.isEmpty()) {
            throw file.invalid("the file contains no PEM certificate");
        }
        return certificates;
    }

    /** Returns the first private key, which is not encrypted. */
    Block privateKey() {
        for (Block block : blocks) {
            if (block.label().startsWith("ENCRYPTED") || block.body().contains(",ENCRYPTED")) {
                throw file.invalid("the private key is encrypted (decrypt it with openssl pkey, or use sslContext)");
            }
            if (block.label().endsWith("PRIVATE KEY")) {
                return block;
            }
        }
        throw file.invalid("the file contains no PEM private key (set keyFile or LOCKD_KEY to the key's file)");
    }

    byte[] decode(Block block) {
        try {
            return Base64.getDecoder().decode(SPACE.matcher(block.body()).replaceAll(""));
        } catch (IllegalArgumentException e) {
            throw file.invalid("a " + block.label() + " block is not valid Base64");
        }
    }

    private IllegalArgumentException incomplete() {
        return file.invalid("PEM block " + (blocks.size() + 1) + " is incomplete");
    }
}
