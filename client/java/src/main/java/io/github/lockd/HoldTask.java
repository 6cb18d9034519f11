package io.github.lockd;

/**
 * Work that runs under a lock.
 *
 * @param <E> the checked exception that the work throws, besides {@link InterruptedException}
 */
@FunctionalInterface
public interface HoldTask<E extends Exception> {
    /** Does the work. */
    void run(Hold hold) throws InterruptedException, E;

    /** Returns a function that runs this task and returns null. */
    default HoldFunction<Void, E> asFunction() {
        return hold -> {
            run(hold);
            return null;
        };
    }
}
