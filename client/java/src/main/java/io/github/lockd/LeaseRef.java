package io.github.lockd;

import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Ids;
import io.github.lockd.internal.util.InvalidArgumentException;
import java.util.Objects;
import java.util.UUID;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The secret with which any process can renew, release or take over a lease. All lockd clients, the
 * CLI and the HTTP API accept its {@linkplain #encode text form}.
 *
 * @param name the first lock name of the lease
 * @param id the lease ID
 * @param token the fencing token
 */
public record LeaseRef(String name, UUID id, long token) {
    private static final Pattern SYNTAX =
            Pattern.compile("\\s*(\\p{XDigit}{32})\\.(\\d{1,18})\\.([^\\r\\n]+)[\\r\\n]*");

    /** Validates the name. */
    public LeaseRef {
        Arguments.name(name);
        Objects.requireNonNull(id, "id");
    }

    /**
     * Parses the result of {@link #encode}.
     *
     * @throws IllegalArgumentException if the text is not a reference
     */
    public static LeaseRef parse(String text) {
        Matcher parts = SYNTAX.matcher(text);
        if (!parts.matches()) {
            throw new InvalidArgumentException("invalid lease reference: expected ID.TOKEN.NAME");
        }
        return new LeaseRef(parts.group(3), Ids.parse(parts.group(1)), Long.parseLong(parts.group(2)));
    }

    /** Returns the text form, {@code ID.TOKEN.NAME}. */
    public String encode() {
        return Ids.format(id) + "." + token + "." + name;
    }

    /** Returns a description without the secret ID. */
    @Override
    public String toString() {
        return "LeaseRef[name=" + name + ", token=" + token + "]";
    }
}
