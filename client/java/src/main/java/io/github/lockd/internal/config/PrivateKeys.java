package io.github.lockd.internal.config;

import java.io.ByteArrayOutputStream;
import java.math.BigInteger;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.X509Certificate;
import java.security.interfaces.RSAKey;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Arrays;

/** Decodes private keys in the formats PKCS #8, PKCS #1 and SEC 1. */
final class PrivateKeys {
    // DER tags, and the flag of a length that takes several bytes (ITU-T X.690).
    private static final int INTEGER = 0x02;
    private static final int OCTET_STRING = 0x04;
    private static final int SEQUENCE = 0x30;
    private static final int LONG_FORM = 0x80;

    private PrivateKeys() {}

    /**
     * Returns the private key of a certificate.
     *
     * @throws IllegalArgumentException if the key is unusable or belongs to another certificate
     */
    static PrivateKey read(Pem pem, X509Certificate certificate, SettingFile certificateFile) {
        Pem.Block block = pem.privateKey();
        PublicKey publicKey = certificate.getPublicKey();
        byte[] pkcs8 = switch (block.label()) {
            case "PRIVATE KEY" -> pem.decode(block);
            case "RSA PRIVATE KEY", "EC PRIVATE KEY" -> toPkcs8(pem.decode(block), publicKey);
            default -> throw pem.file().invalid(
                    "the format " + block.label() + " is not supported (use PKCS #8, PKCS #1 or SEC 1)");
        };
        String mismatch = "the private key does not match the first certificate in " + certificateFile;
        try {
            KeyFactory factory = KeyFactory.getInstance(publicKey.getAlgorithm());
            PrivateKey key = factory.generatePrivate(new PKCS8EncodedKeySpec(pkcs8));
            if (!isPair(key, publicKey)) {
                throw pem.file().invalid(mismatch);
            }
            return key;
        } catch (GeneralSecurityException e) {
            throw pem.file().invalid(mismatch + ", or is not a supported " + publicKey.getAlgorithm() + " key", e);
        }
    }

    private static boolean isPair(PrivateKey privateKey, PublicKey publicKey) throws GeneralSecurityException {
        if (privateKey instanceof RSAKey && publicKey instanceof RSAKey) {
            return ((RSAKey) privateKey).getModulus().equals(((RSAKey) publicKey).getModulus());
        }
        // The JDK cannot derive the public key on an elliptic curve, so test a signature.
        String algorithm = publicKey.getAlgorithm();
        Signature signature = Signature.getInstance(algorithm.equals("EC") ? "SHA256withECDSA" : algorithm);
        byte[] message = new byte[1];
        signature.initSign(privateKey);
        signature.update(message);
        byte[] signed = signature.sign();
        signature.initVerify(publicKey);
        signature.update(message);
        return signature.verify(signed);
    }

    /**
     * Wraps a PKCS #1 or SEC 1 key in a PrivateKeyInfo (RFC 5208), the only format that KeyFactory
     * accepts. Its AlgorithmIdentifier is the first element of the encoded public key.
     */
    private static byte[] toPkcs8(byte[] key, PublicKey publicKey) {
        byte[] info = publicKey.getEncoded();
        int start = contentOffset(info, 0);
        byte[] algorithm = Arrays.copyOfRange(info, start, contentOffset(info, start) + contentLength(info, start));
        ByteArrayOutputStream fields = new ByteArrayOutputStream();
        fields.writeBytes(encode(INTEGER, new byte[] {0})); // version
        fields.writeBytes(algorithm);
        fields.writeBytes(encode(OCTET_STRING, key));
        return encode(SEQUENCE, fields.toByteArray());
    }

    private static int contentOffset(byte[] der, int element) {
        int first = Byte.toUnsignedInt(der[element + 1]);
        return element + 2 + (first < LONG_FORM ? 0 : first - LONG_FORM);
    }

    private static int contentLength(byte[] der, int element) {
        int first = Byte.toUnsignedInt(der[element + 1]);
        return first < LONG_FORM ? first : new BigInteger(1, der, element + 2, first - LONG_FORM).intValue();
    }

    private static byte[] encode(int tag, byte[] content) {
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        out.write(tag);
        if (content.length < LONG_FORM) {
            out.write(content.length);
        } else {
            int size = Integer.BYTES - Integer.numberOfLeadingZeros(content.length) / Byte.SIZE;
            out.write(LONG_FORM | size);
            for (int i = size - 1; i >= 0; i--) {
                out.write(content.length >>> (i * Byte.SIZE));
            }
        }
        out.writeBytes(content);
        return out.toByteArray();
    }
}
