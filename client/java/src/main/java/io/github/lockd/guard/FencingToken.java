package io.github.lockd.guard;

import io.github.lockd.Hold;
import io.github.lockd.internal.util.Arguments;
import java.net.HttpURLConnection;
import java.util.Map;
import java.util.Objects;
import java.util.OptionalLong;
import java.util.function.Function;

/**
 * The fencing token and the floor with which a request identifies its hold. It is immutable.
 *
 * <pre>{@code
 * FencingToken.of(hold).headers().forEach(builder::setHeader);        // in the holder
 * FencingToken token = FencingToken.fromHeaders(request::getHeader);  // in the service
 * }</pre>
 */
public final class FencingToken {
    /** The HTTP header that contains the token. */
    public static final String TOKEN_HEADER = "Lockd-Token";
    /** The HTTP header that contains the floor. It is optional for exclusive locks. */
    public static final String FLOOR_HEADER = "Lockd-Floor";

    private static final int PRECONDITION_REQUIRED = 428;

    private final long value;
    private final long floor;

    private FencingToken(long value, long floor) {
        this.value = value;
        this.floor = floor == 0 ? value : floor;
    }

    /** Returns the token of a lock or a lease. */
    public static FencingToken of(Hold hold) {
        // An unknown floor of 0 would stand for the token, and so exclude the other readers.
        return of(hold.token(), Math.max(hold.floor(), 1));
    }

    /**
     * Returns the token of an exclusive hold.
     *
     * @throws IllegalArgumentException if the value is negative
     */
    public static FencingToken of(long value) {
        return of(value, value);
    }

    /**
     * Returns a token with a {@linkplain Hold#floor floor}. A floor of 0 stands for the value.
     *
     * @throws IllegalArgumentException if a number is negative, or the floor exceeds the value
     */
    public static FencingToken of(long value, long floor) {
        Arguments.token(value);
        if (floor < 0 || floor > value) {
            throw new IllegalArgumentException("invalid floor " + floor + ": must be from 0 to the token, " + value);
        }
        return new FencingToken(value, floor);
    }

    /**
     * Returns the token of an incoming request.
     *
     * @param headers returns the value of the header with a given name, or null
     * @throws FencingException if the token is missing, or a header is malformed
     */
    public static FencingToken fromHeaders(Function<String, String> headers) {
        String valueText = Objects.requireNonNullElse(headers.apply(TOKEN_HEADER), "");
        if (valueText.isEmpty()) {
            throw new FencingException(
                    PRECONDITION_REQUIRED, "missing header " + TOKEN_HEADER + ": this request requires a lock", null);
        }
        long value = parse(valueText).orElseThrow(() -> invalid(TOKEN_HEADER, "must be a number"));
        String floorText = Objects.requireNonNullElse(headers.apply(FLOOR_HEADER), "");
        OptionalLong floor = floorText.isEmpty() ? OptionalLong.of(value) : parse(floorText);
        if (floor.isEmpty() || Long.compareUnsigned(floor.getAsLong(), value) > 0) {
            throw invalid(FLOOR_HEADER, "must be a number no greater than the token");
        }
        return new FencingToken(value, floor.getAsLong());
    }

    private static OptionalLong parse(String text) {
        // parseUnsignedLong also accepts a plus sign and the digits of other scripts.
        if (!text.chars().allMatch(c -> c >= '0' && c <= '9')) {
            return OptionalLong.empty();
        }
        try {
            return OptionalLong.of(Long.parseUnsignedLong(text));
        } catch (NumberFormatException e) {
            return OptionalLong.empty();
        }
    }

    private static FencingException invalid(String header, String rule) {
        return new FencingException(HttpURLConnection.HTTP_BAD_REQUEST, "invalid header " + header + ": " + rule, null);
    }

    /**
     * Returns the token as an unsigned number. A header can exceed {@link Long#MAX_VALUE}, but a
     * token that a cluster has granted does not.
     */
    public long value() {
        return value;
    }

    /** Returns the lowest token that may still access the resource, as an unsigned number. */
    public long floor() {
        return floor;
    }

    /** Returns the headers for an outgoing request. */
    public Map<String, String> headers() {
        return Map.of(TOKEN_HEADER, Long.toUnsignedString(value), FLOOR_HEADER, Long.toUnsignedString(floor));
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof FencingToken token && value == token.value && floor == token.floor;
    }

    @Override
    public int hashCode() {
        return Objects.hash(value, floor);
    }

    @Override
    public String toString() {
        return "FencingToken[value=" + Long.toUnsignedString(value) + ", floor=" + Long.toUnsignedString(floor) + "]";
    }
}
