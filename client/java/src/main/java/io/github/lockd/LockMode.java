package io.github.lockd;

/** The way in which a lock is held or requested. */
public enum LockMode {
    /** A mode that this client does not recognize, or none. */
    UNKNOWN,
    /** The only holder. */
    EXCLUSIVE,
    /** One of any number of readers. */
    SHARED,
    /** A holder of slots of a semaphore. */
    SLOT
}
