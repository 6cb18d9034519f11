package io.github.lockd.internal.wire;

import java.io.IOException;

/** Reports a frame that violates the protocol. */
public final class MalformedException extends IOException {
    private static final long serialVersionUID = 1L;

    /** Creates an exception that names the defect. */
    public MalformedException(String defect) {
        super("invalid message: " + defect);
    }
}
