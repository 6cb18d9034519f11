package io.github.lockd;

import java.io.Serializable;

/**
 * An operator's request to end a hold. Any component can be empty.
 *
 * @param operator the name that the operator gave, which is not verified
 * @param account the operator's authenticated identity
 * @param reason the reason that the operator gave
 */
public record Break(String operator, String account, String reason) implements Serializable {}
