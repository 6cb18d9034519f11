package io.github.lockd;

import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.util.Text;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

/**
 * The definition of a pool, for {@link LockdClient#setPool}. It has either a count or items.
 *
 * @param count the number of items, up to 100,000, or 0 if they are listed
 * @param items distinct item names, of at most 120 KiB in total
 * @param settle the time for which a new member waits before running shards move to it,
 *     from 10 ms to an hour. Zero selects 10 seconds.
 */
public record PoolConfig(int count, List<String> items, Duration settle) {
    private static final int MAX_COUNT = 100_000;
    private static final int MAX_LIST_SIZE = 120 << 10;

    /** Validates the definition, and copies the items. */
    public PoolConfig {
        items = List.copyOf(items);
        Arguments.inRange("pool count", count, 0, MAX_COUNT);
        if ((count == 0) == items.isEmpty()) {
            throw new InvalidArgumentException("invalid pool: needs either a positive count or at least one item");
        }
        if (!settle.isZero()) {
            Arguments.nanos("settle time", settle, Duration.ofMillis(10), Duration.ofHours(1));
        }
        Set<String> seen = new HashSet<>();
        long size = 0;
        for (String item : items) {
            if (!seen.add(Arguments.name(item))) {
                throw new InvalidArgumentException("invalid pool items: " + Text.quote(item) + " is repeated");
            }
            size += item.getBytes(StandardCharsets.UTF_8).length + 1;
        }
        if (size > MAX_LIST_SIZE) {
            throw new InvalidArgumentException("invalid pool items: " + size + " bytes exceed the maximum of "
                    + MAX_LIST_SIZE + "; use a count instead");
        }
    }

    /** Returns a pool whose items are named from {@code "0"} to {@code count - 1}. */
    public static PoolConfig of(int count) {
        return new PoolConfig(count, List.of(), Duration.ZERO);
    }

    /** Returns a pool of the given items. */
    public static PoolConfig of(List<String> items) {
        return new PoolConfig(0, items, Duration.ZERO);
    }

    /** Returns a copy with a settle time. */
    public PoolConfig withSettle(Duration time) {
        return new PoolConfig(count, items, time);
    }
}
