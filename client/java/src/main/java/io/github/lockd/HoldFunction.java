package io.github.lockd;

/**
 * Work that runs under a lock and has a result.
 *
 * @param <T> the type of the result
 * @param <E> the checked exception that the work throws, besides {@link InterruptedException}
 */
@FunctionalInterface
public interface HoldFunction<T, E extends Exception> {
    /** Does the work and returns its result. */
    T apply(Hold hold) throws InterruptedException, E;
}
