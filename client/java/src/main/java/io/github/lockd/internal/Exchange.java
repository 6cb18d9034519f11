package io.github.lockd.internal;

import io.github.lockd.LockInfo;
import io.github.lockd.LockdException;
import io.github.lockd.ReadOption;
import io.github.lockd.internal.util.Ids;
import io.github.lockd.internal.wire.Message;
import io.github.lockd.internal.wire.Request;
import java.util.List;
import java.util.Optional;
import java.util.function.Function;

/** An operation that consists of one request without a session, such as a read. */
final class Exchange<T> extends Operation<T> {
    private final Request request;
    private final Trace trace;
    private final Function<Answer, T> convert;
    private Rpc rpc;

    /** Creates an operation. {@code convert} receives every answer that is not a failure. */
    Exchange(Engine engine, String verb, String name, Trace trace, Request request, Function<Answer, T> convert) {
        super(engine, verb, name);
        this.request = request;
        this.trace = trace;
        this.convert = convert;
    }

    /** Returns an operation that reads the first holders and waiters of a lock. */
    static Exchange<Optional<LockInfo>> inspect(Engine engine, String name, Trace trace, int limit,
            ReadOption... options) {
        List<ReadOption> set = List.of(options);
        Request request = Request.get(name, limit, set.contains(ReadOption.STALE), set.contains(ReadOption.LIVENESS),
                Ids.NONE);
        return new Exchange<>(engine, "inspect", name, trace, request,
                answer -> ((Message.LockReply) answer.response()).lock());
    }

    @Override
    void start() {
        engine.backgroundReleases.after(() -> {
            if (isRunning()) {
                rpc = Rpc.send(engine, request, trace, this::onAnswer);
            }
        });
    }

    private void onAnswer(Answer answer) {
        if (answer.isFailure()) {
            fail(answer.rejection(subject.get()));
            return;
        }
        try {
            succeed(convert.apply(answer));
        } catch (LockdException e) {
            fail(e);
        }
    }

    @Override
    void withdraw() {
        if (rpc != null) {
            engine.transport.withdraw(rpc);
        }
    }
}
