package io.github.lockd.internal.wire;

import io.github.lockd.BreakOptions;
import io.github.lockd.LeaseRef;
import io.github.lockd.LockMode;
import io.github.lockd.PoolConfig;
import io.github.lockd.Value;
import io.github.lockd.WorkResult;
import io.github.lockd.internal.config.Identity;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Ids;
import io.github.lockd.internal.util.Text;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.UUID;

/** A request without its ID, its trace context and, for a session command, its header. */
public final class Request {
    /** The maximum number of entries in a request or a response. */
    public static final int MAX_ENTRIES = 1000;

    private static final int MAX_MESSAGE_SIZE = 256;
    private static final int MAX_FINAL_RELEASES = 256;
    private static final byte[] NO_DATA = {};

    private final int type;
    private final Object[] fields;

    private Request(int type, Object... fields) {
        this.type = type;
        this.fields = fields;
    }

    /** Returns the frame of a request that needs no session. {@code trace} may be null. */
    public byte[] frame(long id, byte[] trace) {
        return frameAfter(id, trace);
    }

    /** Returns the frame of a session command. */
    public byte[] frame(long id, byte[] trace, Header header) {
        return frameAfter(id, trace, List.of(header.session.fields(), header.seq, header.acked, header.ackedWaits));
    }

    private byte[] frameAfter(Object... first) {
        Object[] all = Arrays.copyOf(first, first.length + fields.length);
        System.arraycopy(fields, 0, all, first.length, fields.length);
        return Packer.frame(type, all);
    }

    public static byte[] helloFrame(UUID cluster, UUID incarnation, String agent, byte[] credential,
            boolean sessionless) {
        return Packer.frame(0x01, "lockd", 1, 1, 1, cluster, incarnation, agent, credential, 0, 0, 0, sessionless);
    }

    public static byte[] keepAliveFrame(Ref session, long number) {
        return Packer.frame(0x04, session.fields(), number, 0, false);
    }

    public static byte[] metadata(Identity identity, byte[] trace, boolean candidate) {
        return Packer.pack(identity.name(), identity.host(), identity.pid(), trace, identity.program(), candidate);
    }

    public static Request open(UUID session, long ttl, long grace, byte[] metadata) {
        return new Request(0x10, session, ttl, grace, metadata);
    }

    public static Request close(Ref session, boolean lost) {
        return new Request(0x11, session.fields(), options(WorkResult.unknown(), lost));
    }

    /** Returns a CloseOnDisconnect. The Close covers the releases that do not fit. */
    public static Request closeOnDisconnect(Ref session, List<FinalRelease> releases, String origin) {
        List<?> listed = releases.stream().limit(MAX_FINAL_RELEASES)
                .map(hold -> List.of(hold.name, hold.token, options(hold.result, hold.lost))).toList();
        boolean lost = releases.stream().skip(MAX_FINAL_RELEASES).anyMatch(FinalRelease::lost);
        return new Request(0x2e, session.fields(), listed, options(WorkResult.unknown(), lost), origin);
    }

    public static Request acquire(Acquire a) {
        List<Object> options = grantOptions(a.job);
        if (a.pool != null) {
            options.add(List.of(a.pool.tag, a.pool.number, NO_DATA, false));
        }
        int plainType = a.minHold == 0 ? 0x12 : 0x1d;
        int type = options.isEmpty() ? plainType : 0x2d;
        if (a.job.startedAt > 0) {
            options.add(option(10, a.job.startedAt, NO_DATA));
        }
        return new Request(type, a.names, a.mode.ordinal(), a.slots, a.maxWait, a.owner, a.reentrant, a.lockDelay,
                a.lease, a.leaseTtl, a.value.bytes(), a.metadata, a.priority, a.slotCount, a.parent, a.minHold,
                options.isEmpty() ? null : options);
    }

    /** Returns the options that change the grant, and so are not droppable. */
    private static List<Object> grantOptions(Job job) {
        List<Object> options = new ArrayList<>();
        if (job.retriesFailed) {
            options.add(List.of(7, 1, NO_DATA, false));
        }
        if (job.interval > 0) {
            options.add(List.of(8, job.interval / Clock.MILLISECOND, NO_DATA, false));
        }
        if (job.schedule != null) {
            options.add(List.of(11, 0, job.schedule.getBytes(StandardCharsets.UTF_8), false));
        }
        if (job.attempts > 0) {
            options.add(List.of(12, job.attempts, NO_DATA, false));
        }
        if (job.completed > 0) {
            options.add(List.of(13, job.completed, NO_DATA, false));
        }
        return options;
    }

    public static Request release(String name, long token, WorkResult result, boolean lost) {
        return new Request(0x13, name, token, options(result, lost));
    }

    /** Returns a Release that undoes a grant that the application never received. */
    public static Request releaseUnused(String name, long token) {
        return new Request(0x13, name, token, List.of(option(6, 1, NO_DATA)));
    }

    public static Request cancel(long target, String name) {
        return new Request(0x14, target, name);
    }

    public static Request setValue(String name, long token, UUID lease, Value value) {
        return new Request(0x15, name, token, lease, value.bytes());
    }

    public static Request renewLease(LeaseRef ref, long ttl) {
        return new Request(0x16, ref.name(), ref.id(), ref.token(), ttl);
    }

    public static Request releaseLease(LeaseRef ref, long delay, WorkResult result, boolean lost) {
        return new Request(delay == 0 ? 0x17 : 0x1f, ref.name(), ref.id(), ref.token(), delay, options(result, lost));
    }

    public static Request takeLease(LeaseRef ref, UUID newId, long ttl, byte[] metadata) {
        return new Request(0x18, ref.name(), ref.id(), ref.token(), newId, ttl, metadata);
    }

    public static Request breakHold(String name, long token, BreakOptions options) {
        return new Request(0x19, name, token, options.operator(), options.reason(), options.grace().toNanos(),
                options.immediate());
    }

    public static Request nominate(String name, long token, long successor, long waiter) {
        return new Request(0x1b, name, token, successor, waiter);
    }

    public static Request ready(long target) {
        return new Request(0x1c, target);
    }

    public static Request forgetJob(String name) {
        return new Request(0x30, name);
    }

    public static Request setPool(String name, PoolConfig config) {
        return new Request(0x31, name, List.of(config.count(), config.items(), config.settle().toNanos()), false);
    }

    public static Request deletePool(String name) {
        return new Request(0x31, name, List.of(0, List.of(), 0), true);
    }

    public static Request checkTokens(String name, List<Long> tokens) {
        return new Request(0x20, tokens.stream().map(token -> List.of(name, token)).toList());
    }

    /** Returns a Get. If {@code lease} is not zero, it selects the holder with that ID. */
    public static Request get(String name, int maxEntries, boolean stale, boolean liveness, UUID lease) {
        return new Request(0x21, stale, name, maxEntries, 0, 0, new Ref(Ids.NONE, 0).fields(), lease, liveness);
    }

    public static Request list(String prefix, String after, int limit, boolean stale) {
        return new Request(0x22, stale, prefix, after, limit);
    }

    public static Request watch(String name, boolean prefix, boolean initialState, Revision after, boolean waiters) {
        return new Request(
                0x28, name, prefix, initialState, after.incarnation(), after.index(), after.position(), !waiters);
    }

    private static List<Object> options(WorkResult result, boolean lost) {
        List<Object> options = new ArrayList<>();
        if (result.outcome() != WorkResult.Outcome.UNKNOWN) {
            options.add(option(1, result.outcome().ordinal(), NO_DATA));
        }
        if (result.exitCode().isPresent()) {
            options.add(option(2, Integer.toUnsignedLong(result.exitCode().getAsInt()), NO_DATA));
        }
        if (!result.message().isEmpty()) {
            options.add(option(3, 0, Text.truncate(result.message(), MAX_MESSAGE_SIZE)));
        }
        if (lost) {
            options.add(option(4, 1, NO_DATA));
        }
        return options;
    }

    /** Returns a droppable option, which a node that lacks it ignores. */
    private static List<Object> option(int tag, long number, byte[] data) {
        return List.of(tag, number, data, true);
    }

    /** A release that follows the end of the connection. {@code lost} applies the lock-delay. */
    public record FinalRelease(String name, long token, WorkResult result, boolean lost) {}

    /** The part of a session command that makes it idempotent. */
    public record Header(Ref session, long seq, long acked, List<Long> ackedWaits) {}

    /**
     * The fields of an Acquire. Durations are nanoseconds. {@code metadata} and {@code pool} may be
     * null.
     */
    public record Acquire(List<String> names, LockMode mode, int slots, long maxWait, long owner, boolean reentrant,
            long lockDelay, UUID lease, long leaseTtl, Value value, byte[] metadata, int priority, int slotCount,
            long parent, long minHold, Job job, Pool pool) {}

    /** The option of an Acquire that names a pool. */
    public record Pool(int tag, long number) {
        public static final Pool ANY = new Pool(14, 1);
        public static final Pool JOIN = new Pool(15, 1);

        /** Returns the option that requests the next instruction for a membership. */
        public static Pool member(long token) {
            return new Pool(16, token);
        }
    }

    /**
     * The options of an Acquire that concern a job. Zero and null mean none.
     *
     * @param interval the expected interval in nanoseconds
     * @param startedAt a Unix time in milliseconds
     * @param completed the token of a run that has succeeded
     */
    public record Job(boolean retriesFailed, long interval, long startedAt, String schedule, int attempts,
            long completed) {
        public static final Job NONE = new Job(false, 0, 0, null, 0, 0);
    }
}
