package io.github.lockd;

/**
 * The client behind a hold or wait. Only the account is verified, so escape the other components
 * before displaying them. Any component can be empty or zero.
 *
 * @param identity the client's name for itself
 * @param host its host name
 * @param pid its process ID
 * @param program its program
 * @param account its authenticated identity
 * @param traceId the hexadecimal ID of the trace that requested the lock
 */
public record Origin(String identity, String host, long pid, String program, String account, String traceId) {}
