package io.github.lockd.internal.util;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.util.OptionalLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.LongSupplier;
import java.util.function.Supplier;

/**
 * A monotonic clock that also counts the time for which the machine was suspended.
 *
 * <p>{@link System#nanoTime} stops during a suspend, while the wall clock continues. When the two
 * diverge, the clock reads the system's uptime to distinguish a suspend from a change of the wall
 * clock. On a system without {@code /proc/uptime}, every forward jump counts as a suspend.
 */
public final class Clock {
    public static final long MILLISECOND = 1_000_000;
    public static final long SECOND = 1000 * MILLISECOND;
    public static final long FOREVER = Long.MAX_VALUE;

    /** Differences below this value are noise: the uptime has a resolution of 10 ms. */
    private static final long TOLERANCE = 20 * MILLISECOND;
    private static final int MAX_READINGS = 5;
    private static final Clock SYSTEM = new Clock(System::nanoTime, System::currentTimeMillis, Clock::readUptime);

    private final LongSupplier nanoTime;
    private final LongSupplier wallMillis;
    private final Supplier<OptionalLong> uptime;
    private final long origin;
    private final AtomicReference<Calibration> calibration;

    Clock(LongSupplier nanoTime, LongSupplier wallMillis, Supplier<OptionalLong> uptime) {
        this.nanoTime = nanoTime;
        this.wallMillis = wallMillis;
        this.uptime = uptime;
        origin = nanoTime.getAsLong() - SECOND; // so that 0 can mean "never"
        calibration = new AtomicReference<>(measure());
    }

    /** Returns the current time in nanoseconds. It is positive. */
    public static long now() {
        return SYSTEM.read();
    }

    /** Returns whether a time, which may be {@link #FOREVER}, has been reached. */
    public static boolean hasPassed(long time) {
        return time != FOREVER && now() >= time;
    }

    /** Adds two non-negative times, and returns {@link #FOREVER} instead of overflowing. */
    public static long add(long time, long duration) {
        return duration > FOREVER - time ? FOREVER : time + duration;
    }

    long read() {
        while (true) {
            Calibration last = calibration.get();
            long monotonic = monotonic();
            if (Math.abs(wallMillis.getAsLong() * MILLISECOND - monotonic - last.wallOffset) < TOLERANCE) {
                return monotonic + last.suspended;
            }
            calibration.compareAndSet(last, last.next(measure()));
        }
    }

    private long monotonic() {
        return nanoTime.getAsLong() - origin;
    }

    /**
     * Repeats a reading that a pause has stretched, so that the pause does not count as a suspend.
     */
    private Calibration measure() {
        for (int reading = 1; ; reading++) {
            long before = monotonic();
            OptionalLong boot = uptime.get();
            long wall = wallMillis.getAsLong() * MILLISECOND;
            long after = monotonic();
            if (after - before < MILLISECOND || reading == MAX_READINGS) {
                return new Calibration(wall - after, boot.isPresent(), boot.orElse(0) - after, 0);
            }
        }
    }

    private static OptionalLong readUptime() {
        try (InputStream in = new FileInputStream("/proc/uptime")) {
            String seconds = new String(in.readNBytes(64), StandardCharsets.US_ASCII).split(" ")[0];
            return OptionalLong.of((long) (Double.parseDouble(seconds) * SECOND));
        } catch (IOException | NumberFormatException e) {
            return OptionalLong.empty();
        }
    }

    /** The offsets of the wall clock and the uptime from the monotonic clock. */
    private record Calibration(long wallOffset, boolean hasUptime, long uptimeOffset, long suspended) {
        Calibration next(Calibration now) {
            long jump = hasUptime && now.hasUptime ? now.uptimeOffset - uptimeOffset : now.wallOffset - wallOffset;
            long total = suspended + (jump > TOLERANCE / 2 ? jump : 0);
            return new Calibration(now.wallOffset, now.hasUptime, now.uptimeOffset, total);
        }
    }
}
