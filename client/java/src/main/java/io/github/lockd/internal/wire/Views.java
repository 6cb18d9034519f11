package io.github.lockd.internal.wire;

import io.github.lockd.Break;
import io.github.lockd.EndReason;
import io.github.lockd.Liveness;
import io.github.lockd.LockEvent;
import io.github.lockd.LockInfo;
import io.github.lockd.LockMode;
import io.github.lockd.LockSummary;
import io.github.lockd.Origin;
import io.github.lockd.TokenStatus;
import io.github.lockd.Value;
import io.github.lockd.WorkResult;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.UUID;
import java.util.function.Function;

/** Decodes read responses and watch events into the types of the public API. */
final class Views {
    private static final int TRACE_ID_SIZE = 16;
    private static final int LAST_EVENT_KIND = 7;

    private Views() {}

    static Message tokensReply(Fields in) throws MalformedException {
        return new Message.TokensReply(in.number(), in.skip(2).list(Views::check));
    }

    private static Message.Check check(Fields parent) throws MalformedException {
        Fields in = parent.struct(3);
        TokenStatus status = switch (in.smallNumber()) {
            case 1 -> TokenStatus.VALID;
            case 3 -> TokenStatus.FREE;
            default -> TokenStatus.STALE;
        };
        return new Message.Check(status, in.skip(1).number());
    }

    static Message listReply(Fields in) throws MalformedException {
        long id = in.number();
        boolean more = in.skip(3).flag();
        List<LockSummary> locks = in.list(list -> summary(list.struct(5)));
        return new Message.ListReply(id, more, locks, in.string());
    }

    private static LockSummary summary(Fields in) throws MalformedException {
        return new LockSummary(in.string(), in.smallNumber(), in.number(), in.number());
    }

    static Message lockReply(Fields in) throws MalformedException {
        long id = in.number();
        long clock = in.skip(1).number();
        if (!in.skip(1).flag()) {
            return new Message.LockReply(id, Optional.empty(), Map.of());
        }
        Fields lock = in.struct(9);
        Map<Long, UUID> leases = new HashMap<>();
        LockInfo info = new LockInfo(summary(lock), lock.number(),
                lock.skip(2).list(list -> holder(list.struct(12), clock, leases)),
                lock.list(list -> waiter(list.struct(9), clock)));
        return new Message.LockReply(id, Optional.of(info), leases);
    }

    private static LockInfo.Holder holder(Fields in, long clock, Map<Long, UUID> leases) throws MalformedException {
        long token = in.number();
        LockMode mode = in.skip(2).constant(LockMode.values());
        Duration heldFor = between(in.number(), clock);
        List<String> names = in.skip(1).list(Fields::string);
        leases.put(token, in.id());
        long expiresAt = in.number();
        EndReason delayed = in.constant(EndReason.values());
        Value value = value(in);
        byte[] metadata = in.bytes();
        String operator = in.skip(1).string();
        String reason = in.string();
        boolean isBreaking = in.number() != 0;
        Origin origin = origin(metadata, in.string());
        Break pendingBreak = new Break(operator, in.string(), reason);
        Liveness liveness = liveness(in);
        EndReason retained = in.constant(EndReason.values());
        EndReason end = delayed == EndReason.UNKNOWN ? retained : delayed;
        return new LockInfo.Holder(token, names, mode, value, origin, heldFor,
                when(expiresAt != 0, between(clock, expiresAt)), when(end != EndReason.UNKNOWN, end),
                workResult(in.skip(2)), when(isBreaking, pendingBreak), liveness, in.skip(1).smallNumber(),
                in.smallNumber());
    }

    private static LockInfo.Waiter waiter(Fields in, long clock) throws MalformedException {
        long session = Decoder.ref(in).index();
        long seq = in.number();
        LockMode mode = in.skip(1).constant(LockMode.values());
        Duration waitingFor = between(in.number(), clock);
        List<String> names = in.skip(1).list(Fields::string);
        Value value = value(in);
        byte[] metadata = in.bytes();
        int priority = in.smallNumber();
        Origin origin = origin(metadata, in.skip(1).string());
        return new LockInfo.Waiter(session, seq, names, mode, priority, value, origin, waitingFor, liveness(in));
    }

    static Message changed(Fields in) throws MalformedException {
        int kindNumber = in.smallNumber();
        long index = in.number();
        long position = in.bits();
        if (kindNumber == 0 || kindNumber > LAST_EVENT_KIND) {
            return new Message.Changed(index, position, Optional.empty(), kindNumber == 0);
        }
        LockEvent.Kind kind = LockEvent.Kind.values()[kindNumber - 1];
        String name = in.skip(1).string();
        LockMode mode = in.skip(2).constant(LockMode.values());
        long token = in.skip(1).number();
        EndReason end = in.skip(1).constant(EndReason.values());
        Value value = value(in.skip(1));
        byte[] metadata = in.bytes();
        int slots = in.smallNumber();
        String operator = in.string();
        String reason = in.string();
        long omitted = in.skip(1).number();
        Origin origin = origin(metadata, in.string());
        boolean isBreak = kind == LockEvent.Kind.BREAKING || end == EndReason.BROKEN || !operator.isEmpty();
        Optional<Break> breakInfo = when(isBreak, new Break(operator, in.string(), reason));
        Function<String, LockEvent> event = revision ->
                new LockEvent(kind, revision, name, mode, token, value, origin, end, breakInfo, slots, omitted);
        return new Message.Changed(index, position, Optional.of(event), false);
    }

    static WorkResult workResult(Fields parent) throws MalformedException {
        Fields in = parent.struct(4);
        WorkResult.Outcome outcome = in.constant(WorkResult.Outcome.values());
        if (outcome == WorkResult.Outcome.UNKNOWN) {
            return WorkResult.unknown();
        }
        boolean hasExitCode = in.flag();
        int exitCode = (int) in.number();
        return new WorkResult(outcome, hasExitCode ? OptionalInt.of(exitCode) : OptionalInt.empty(), in.string());
    }

    private static Liveness liveness(Fields parent) throws MalformedException {
        Fields in = parent.struct(4);
        return new Liveness(in.constant(Liveness.State.values()), in.duration(), in.duration(), in.duration());
    }

    private static Value value(Fields in) throws MalformedException {
        try {
            return Value.of(in.bytes());
        } catch (IllegalArgumentException e) {
            throw new MalformedException(e.getMessage());
        }
    }

    private static Origin origin(byte[] metadata, String account) {
        try {
            Fields in = Fields.of(Unpacker.unpack(ByteBuffer.wrap(metadata)), 4);
            String identity = in.string();
            String host = in.string();
            long pid = in.number();
            byte[] trace = in.bytes();
            String traceId = HexFormat.of().formatHex(trace, 0, Math.min(trace.length, TRACE_ID_SIZE));
            return new Origin(identity, host, pid, in.string(), account, traceId);
        } catch (MalformedException e) {
            return new Origin("", "", 0, "", account, ""); // metadata may have any format
        }
    }

    private static Duration between(long from, long to) {
        return Duration.ofNanos(Math.max(0, to - from));
    }

    private static <T> Optional<T> when(boolean condition, T value) {
        return condition ? Optional.of(value) : Optional.empty();
    }
}
