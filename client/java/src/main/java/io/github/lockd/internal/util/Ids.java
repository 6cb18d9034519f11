package io.github.lockd.internal.util;

import java.nio.ByteBuffer;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.security.SecureRandom;
import java.util.HexFormat;
import java.util.UUID;

/** Creates and formats 16-byte IDs, which the client represents as UUIDs. */
public final class Ids {
    public static final UUID NONE = new UUID(0, 0);

    private static final long PRIVATE = 0x70726976L << 32; // "priv"
    private static final long PUBLIC = 0x7075626cL << 32; // "publ"
    private static final SecureRandom RANDOM = new SecureRandom();

    private Ids() {}

    /** Returns a random ID that reads do not disclose. */
    public static UUID newPrivate() {
        return new UUID(PRIVATE | Integer.toUnsignedLong(RANDOM.nextInt()), RANDOM.nextLong());
    }

    /** Returns the ID of the lease that remains for the minimum hold time of a session's hold. */
    public static UUID retained(UUID session, long token) {
        ByteBuffer input = ByteBuffer.allocate(16);
        input.putLong(session.getMostSignificantBits()).putLong(session.getLeastSignificantBits() ^ token);
        try {
            ByteBuffer hash = ByteBuffer.wrap(MessageDigest.getInstance("SHA-256").digest(input.array()));
            return new UUID(PUBLIC | Integer.toUnsignedLong(hash.getInt()), hash.getLong());
        } catch (NoSuchAlgorithmException e) {
            throw new AssertionError("every Java platform has SHA-256", e);
        }
    }

    /** Returns 32 hexadecimal digits. */
    public static String format(UUID id) {
        return id.toString().replace("-", "");
    }

    /** Parses 32 hexadecimal digits. */
    public static UUID parse(String hex) {
        return new UUID(HexFormat.fromHexDigitsToLong(hex, 0, 16), HexFormat.fromHexDigitsToLong(hex, 16, 32));
    }
}
