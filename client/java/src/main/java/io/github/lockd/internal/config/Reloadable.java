package io.github.lockd.internal.config;

import io.github.lockd.internal.util.Log;
import java.util.Arrays;
import java.util.List;
import java.util.function.Function;

/** A value that is parsed from files, and parsed again when their content changes. */
final class Reloadable<T> {
    private final List<SettingFile> files;
    private final Function<byte[][], T> parser;
    private byte[][] contents;
    private volatile T value;
    private String lastWarning;

    /**
     * Reads the files for the first time.
     *
     * @param parser receives the content of each file
     * @throws IllegalArgumentException if a file is unreadable or invalid
     */
    Reloadable(List<SettingFile> files, Function<byte[][], T> parser) {
        this.files = files;
        this.parser = parser;
        contents = read();
        value = parser.apply(contents);
    }

    /** Returns a value that never changes, and may be null. */
    static <T> Reloadable<T> constant(T value) {
        return new Reloadable<>(List.of(), contents -> value);
    }

    /** Returns the last valid value. Any thread may call it, even during a reload. */
    T get() {
        return value;
    }

    boolean canChange() {
        for (SettingFile file : files) {
            if (file.isReloadable()) {
                return true;
            }
        }
        return false;
    }

    /**
     * Reads the files again, and returns whether the value changed. A failure keeps the previous
     * value, because a file may be in the middle of an update. Calls must not overlap.
     */
    boolean reload() {
        try {
            byte[][] latest = read();
            boolean changed = !Arrays.deepEquals(latest, contents);
            if (changed) {
                value = parser.apply(latest);
                contents = latest;
                Log.info("reloaded " + files.get(0));
            }
            lastWarning = null;
            return changed;
        } catch (RuntimeException e) {
            String warning = "cannot reload " + e.getMessage() + "; using the previous content";
            if (!warning.equals(lastWarning)) {
                Log.warn(warning);
            }
            lastWarning = warning;
            return false;
        }
    }

    private byte[][] read() {
        byte[][] result = new byte[files.size()][];
        for (int i = 0; i < result.length; i++) {
            result[i] = files.get(i).read();
        }
        return result;
    }
}
