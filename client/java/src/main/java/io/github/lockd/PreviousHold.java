package io.github.lockd;

/**
 * The hold before a grant. If its work did not succeed, the new holder may have to clean up.
 *
 * @param endReason how the hold ended
 * @param token its fencing token, or 0 if the cluster has no record
 * @param result the result of its work, without the message
 */
public record PreviousHold(EndReason endReason, long token, WorkResult result) {}
