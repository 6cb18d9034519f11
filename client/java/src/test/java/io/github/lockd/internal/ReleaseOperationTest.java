package io.github.lockd.internal;

import static io.github.lockd.internal.util.Clock.MILLISECOND;
import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;

class ReleaseOperationTest {
    @Test
    void slowReleaseShortensTheWaitForTheNext() {
        assertEquals(100 * MILLISECOND, ReleaseOperation.minimumWait(-5 * MILLISECOND));
        assertEquals(20 * MILLISECOND, ReleaseOperation.minimumWait(80 * MILLISECOND));
        assertEquals(100 * MILLISECOND, ReleaseOperation.minimumWait(500 * MILLISECOND));
    }
}
