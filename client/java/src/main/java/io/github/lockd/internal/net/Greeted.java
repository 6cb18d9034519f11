package io.github.lockd.internal.net;

import io.github.lockd.internal.wire.Message;

/** A connection that a node has accepted, and the nanoseconds that its handshakes took. */
public record Greeted(Connection connection, Message.Welcome welcome, long latency) {}
