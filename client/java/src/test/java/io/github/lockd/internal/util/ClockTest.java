package io.github.lockd.internal.util;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import java.util.OptionalLong;
import org.junit.jupiter.api.Test;

class ClockTest {
    private static final long HOUR = 3600 * Clock.SECOND;

    private long monotonic = -5 * HOUR; // System.nanoTime can be negative
    private long wall = 1000 * HOUR;
    private long uptime = 7 * HOUR;

    private Clock newClock(boolean hasUptime) {
        return new Clock(() -> monotonic, () -> wall / Clock.MILLISECOND,
                () -> hasUptime ? OptionalLong.of(uptime) : OptionalLong.empty());
    }

    @Test
    void countsASuspend() {
        for (boolean hasUptime : List.of(true, false)) {
            Clock clock = newClock(hasUptime);
            long before = clock.read();
            monotonic += Clock.SECOND;
            wall += HOUR;
            uptime += HOUR;
            assertEquals(HOUR, clock.read() - before);
        }
    }

    @Test
    void ignoresChangesOfTheWallClock() {
        Clock clock = newClock(true);
        long before = clock.read();
        for (long jump : List.of(HOUR, -3 * HOUR)) {
            wall += jump;
            assertEquals(before, clock.read());
        }
    }

    @Test
    void neverRunsBackwardWithoutUptime() {
        Clock clock = newClock(false);
        long before = clock.read();
        wall -= HOUR;
        assertEquals(before, clock.read());
    }
}
