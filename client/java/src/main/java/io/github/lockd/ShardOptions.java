package io.github.lockd;

import java.time.Duration;

/**
 * The options of {@link LockdClient#runShards(String, ShardOptions, HoldTask)}.
 *
 * @param value a value, such as an address, that the membership and each shard publish
 * @param lockDelay the {@link NamedLock#lockDelay} of each shard
 * @param atMost the {@link NamedLock#atMost} of each shard, or zero for no limit
 */
public record ShardOptions(Value value, Duration lockDelay, Duration atMost) {
    /** No value, no lock-delay and no time limit. */
    public static final ShardOptions DEFAULT = new ShardOptions(Value.EMPTY, Duration.ZERO, Duration.ZERO);

    /** Returns a copy with a value. */
    public ShardOptions withValue(Value published) {
        return new ShardOptions(published, lockDelay, atMost);
    }

    /** Returns a copy with a lock-delay. */
    public ShardOptions withLockDelay(Duration delay) {
        return new ShardOptions(value, delay, atMost);
    }

    /** Returns a copy whose tasks must call {@link Hold#progress} at least this often. */
    public ShardOptions withAtMost(Duration limit) {
        return new ShardOptions(value, lockDelay, limit);
    }
}
