package io.github.lockd.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import io.github.lockd.internal.util.Clock;
import org.junit.jupiter.api.Test;

class ValidityTest {
    @Test
    void passedDeadlineCannotBeExtended() {
        Validity validity = new Validity(Clock.now());
        assertFalse(validity.extend(Clock.FOREVER));
        assertEquals(0, validity.remaining());
    }

    @Test
    void periodLeavesAMarginAndAllowsForDrift() {
        assertEquals(890 * Clock.MILLISECOND, Validity.period(Clock.SECOND));
        assertEquals(13_850 * Clock.MILLISECOND, Validity.period(15 * Clock.SECOND));
    }
}
