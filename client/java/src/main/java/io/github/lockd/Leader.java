package io.github.lockd;

/**
 * The leader of an election.
 *
 * @param token the fencing token, which identifies the term
 * @param value the value that the leader publishes
 * @param origin the leader's client
 */
public record Leader(long token, Value value, Origin origin) {}
