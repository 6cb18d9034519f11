package io.github.lockd;

/** The state of a client's session. */
public enum SessionState {
    /** The session was opened, or is no longer in jeopardy. */
    ACTIVE,
    /** Half of the validity period has passed without a confirmation. The locks are still held. */
    JEOPARDY,
    /** The session and its locks are lost. The next request opens a new session. */
    LOST
}
