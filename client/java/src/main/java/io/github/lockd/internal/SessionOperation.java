package io.github.lockd.internal;

/** An operation that sends commands in a session. */
abstract class SessionOperation<T> extends Operation<T> {
    final Trace trace;

    SessionOperation(Engine engine, String verb, String name, Trace trace) {
        super(engine, verb, name);
        this.trace = trace;
    }

    /** Runs when the session that the operation has joined is open. */
    abstract void onSessionOpen();

    /** Runs when that session is lost. The operation is no longer its member. */
    abstract void onSessionLost(End cause);
}
