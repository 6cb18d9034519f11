package io.github.lockd.internal;

import io.github.lockd.internal.net.Call;
import io.github.lockd.internal.wire.Message;
import io.github.lockd.internal.wire.Request;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** A request that needs no session. */
class Rpc extends Call {
    private final Supplier<Request> request;
    private final Trace trace;
    private final boolean isUrgent;
    private final Consumer<Answer> callback;

    private Rpc(Supplier<Request> request, Trace trace, boolean isUrgent, Consumer<Answer> callback) {
        this.request = request;
        this.trace = trace;
        this.isUrgent = isUrgent;
        this.callback = callback;
    }

    static Rpc send(Engine engine, Request request, Trace trace, Consumer<Answer> callback) {
        return new Rpc(() -> request, trace, false, callback).sendWith(engine);
    }

    /** Sends a request on which the validity of holds depends, ahead of any backlog. */
    static Rpc sendUrgently(Engine engine, Request request, Trace trace, Consumer<Answer> callback) {
        return new Rpc(() -> request, trace, true, callback).sendWith(engine);
    }

    /** Sends a request that applies only to its connection, and repeats it on each later one. */
    static Rpc sendOnEachLink(Engine engine, Supplier<Request> request, Consumer<Answer> callback) {
        return new Rpc(request, Trace.NONE, true, callback) {
            @Override
            protected void onResponse(Message.Response response, long sentAt) {
                engine.transport.park(this);
                super.onResponse(response, sentAt);
            }
        }.sendWith(engine);
    }

    final Rpc sendWith(Engine engine) {
        engine.transport.send(this);
        return this;
    }

    @Override
    protected byte[] frame(long id) {
        return request.get().frame(id, trace.bytes());
    }

    @Override
    protected void onResponse(Message.Response response, long sentAt) {
        callback.accept(new Answer(response, sentAt, isRepeated()));
    }

    @Override
    protected void onFailure(Message.Failure failure) {
        callback.accept(new Answer(failure, 0, mayTakeEffect()));
    }

    @Override
    protected boolean isUrgent() {
        return isUrgent;
    }
}
