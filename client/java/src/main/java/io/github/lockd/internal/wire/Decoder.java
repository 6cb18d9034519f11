package io.github.lockd.internal.wire;

import io.github.lockd.Break;
import io.github.lockd.EndReason;
import io.github.lockd.PreviousHold;
import io.github.lockd.Tracer;
import io.github.lockd.WorkResult;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Optional;

/** Decodes the messages that a node sends. */
public final class Decoder {
    private static final int RENEWED = 1;
    private static final int ENDED = 3;
    private static final int TRACE_SIZE = 25;

    private Decoder() {}

    /** Decodes the type and the body of a frame. */
    public static Message decode(ByteBuffer frame) throws MalformedException {
        int type = Byte.toUnsignedInt(frame.get());
        return switch (type) {
            case 0x02 -> welcome(body(frame, 9));
            case 0x03 -> goodbye(body(frame, 2));
            case 0x05 -> keepAliveResponse(body(frame, 5));
            case 0x40 -> waitOver(body(frame, 5));
            case 0x41 -> revoked(body(frame, 6));
            case 0x42 -> new Message.SessionEnded(ref(body(frame, 4)));
            case 0x43 -> Views.changed(body(frame, 20));
            case 0x44 -> new Message.Resync(body(frame, 2).skip(1).number());
            case 0x45 -> nodes(body(frame, 2));
            case 0x46 -> new Message.NoQuorum();
            case 0x47 -> nominated(body(frame, 5));
            case 0x48 -> successorReady(body(frame, 5));
            case 0x49 -> new Message.DiskStalled(body(frame, 1).string());
            case 0x4a -> new Message.Throttle(body(frame, 1).smallNumber());
            case 0x80 -> reply(body(frame, 4));
            case 0x81 -> failure(body(frame, 5));
            case 0x90 -> Views.tokensReply(body(frame, 4));
            case 0x91 -> Views.lockReply(body(frame, 6));
            case 0x92 -> Views.listReply(body(frame, 6));
            default -> new Message.Unknown(type);
        };
    }

    static Ref ref(Fields parent) throws MalformedException {
        Fields in = parent.struct(2);
        return new Ref(in.id(), in.number());
    }

    private static Fields body(ByteBuffer frame, int required) throws MalformedException {
        return Fields.of(Unpacker.unpack(frame), required);
    }

    private static Message welcome(Fields in) throws MalformedException {
        return new Message.Welcome(in.skip(1).id(), in.id(), in.bits(), nodes(in.skip(3)));
    }

    private static Message.Nodes nodes(Fields in) throws MalformedException {
        return new Message.Nodes(in.bits(), in.list(Decoder::node));
    }

    private static Message.Node node(Fields parent) throws MalformedException {
        Fields in = parent.struct(4);
        return new Message.Node(in.bits(), in.skip(1).string(), in.flag());
    }

    private static Message goodbye(Fields in) throws MalformedException {
        return new Message.Goodbye(in.smallNumber(), in.string());
    }

    private static Message keepAliveResponse(Fields in) throws MalformedException {
        Ref session = ref(in);
        long number = in.number();
        long result = in.number();
        return new Message.KeepAliveResponse(session, number, result == RENEWED, result == ENDED, in.skip(1).number());
    }

    private static Message waitOver(Fields in) throws MalformedException {
        return new Message.WaitOver(ref(in), in.number(), in.skip(1).number(), outcome(in));
    }

    private static Message revoked(Fields in) throws MalformedException {
        Ref session = ref(in);
        long token = in.skip(1).number();
        EndReason reason = in.constant(EndReason.values());
        long clock = in.skip(1).number();
        boolean pending = in.flag();
        long grace = in.number();
        String operator = in.string();
        String why = in.string();
        Break info = new Break(operator, in.string(), why);
        return new Message.Revoked(session, token, reason, clock, pending, grace, info);
    }

    private static Message nominated(Fields in) throws MalformedException {
        return new Message.Nominated(ref(in), in.number(), in.skip(1).number());
    }

    private static Message successorReady(Fields in) throws MalformedException {
        return new Message.SuccessorReady(ref(in), in.skip(1).number(), in.number());
    }

    private static Message reply(Fields in) throws MalformedException {
        return new Message.Reply(in.number(), in.number(), in.number(), outcome(in));
    }

    private static Message failure(Fields in) throws MalformedException {
        return new Message.Failure(in.number(), in.smallNumber(), in.flag(), in.number(), in.string());
    }

    private static Message.Outcome outcome(Fields parent) throws MalformedException {
        Fields in = parent.struct(7);
        int code = in.smallNumber();
        long token = in.number();
        long floor = in.number();
        long deadline = in.number();
        Fields previousEnd = in.skip(2).struct(2);
        int slot = in.smallNumber();
        List<String> cycle = in.list(steps -> steps.struct(4).skip(2).string());
        String holder = in.string();
        PreviousHold previous = previous(previousEnd, Views.workResult(in));
        List<Tracer.Link> blockers = new ArrayList<>(0);
        in.list(Decoder::blocker).forEach(link -> link.ifPresent(blockers::add));
        return new Message.Outcome(code, token, floor, deadline, previous, slot, cycle, holder, List.copyOf(blockers),
                in.string(), in.smallNumber());
    }

    private static Optional<Tracer.Link> blocker(Fields parent) throws MalformedException {
        Fields in = parent.struct(3);
        long token = in.number();
        byte[] trace = in.bytes();
        if (trace.length != TRACE_SIZE) {
            return Optional.empty();
        }
        String traceParent = HexFormat.of().formatHex(trace).replaceFirst("(.{32})(.{16})", "00-$1-$2-");
        return Optional.of(new Tracer.Link(traceParent, token, in.duration()));
    }

    private static PreviousHold previous(Fields end, WorkResult reported) throws MalformedException {
        EndReason reason = end.constant(EndReason.values());
        boolean wasLost = reason == EndReason.EXPIRED || reason == EndReason.BROKEN || reason == EndReason.FORGOTTEN;
        boolean isUnknown = reported.outcome() == WorkResult.Outcome.UNKNOWN;
        WorkResult result = wasLost && isUnknown ? WorkResult.of(WorkResult.Outcome.INTERRUPTED) : reported;
        return new PreviousHold(reason, end.number(), result);
    }
}
