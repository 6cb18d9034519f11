package io.github.lockd;

import java.time.Duration;
import java.util.Optional;

/**
 * A subscription, which has its own connection until it is closed. A slow consumer delays nothing
 * else. During an outage, the stream waits and then resumes.
 *
 * @param <T> the type of the events
 */
public interface EventStream<T> extends AutoCloseable {
    /**
     * Waits for the next event.
     *
     * @throws ClientClosedException if the stream or its client is closed
     * @throws RejectedException if the cluster no longer permits the subscription
     */
    T take() throws InterruptedException;

    /** Works like {@link #take}, but returns an empty result after the timeout. */
    Optional<T> poll(Duration timeout) throws InterruptedException;

    /** Ends the subscription. It is idempotent. */
    @Override
    void close();
}
