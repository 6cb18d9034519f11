package io.github.lockd.internal;

import io.github.lockd.internal.util.Latch;
import io.github.lockd.internal.util.Threads;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Predicate;

/** An event that happens at most once. Any thread may call its methods. */
final class Signal<T> {
    /** Completes with the first value. It must never reach the application. */
    final CompletableFuture<T> future = new CompletableFuture<>();

    private final Latch latch = new Latch(future);
    private final Set<Consumer<T>> listeners = new LinkedHashSet<>(); // guarded by itself

    /** Returns the value, or null before the event. */
    T value() {
        return future.getNow(null);
    }

    /**
     * Waits for at most {@code timeout} nanoseconds, and returns whether the event has happened.
     */
    boolean await(long timeout) throws InterruptedException {
        return latch.await(timeout);
    }

    void fire(T value) {
        if (!future.complete(value)) {
            return;
        }
        List<Consumer<T>> notified;
        synchronized (listeners) {
            notified = List.copyOf(listeners);
            listeners.clear();
        }
        notified.forEach(listener -> listener.accept(value));
    }

    /** Adds a listener. It runs on the thread that fires the signal, and must not block. */
    void subscribe(Consumer<T> listener) {
        synchronized (listeners) {
            if (!future.isDone()) {
                listeners.add(listener);
                return;
            }
        }
        listener.accept(value());
    }

    void unsubscribe(Consumer<T> listener) {
        synchronized (listeners) {
            listeners.remove(listener);
        }
    }

    /** Returns a future for the application. It stays incomplete if the value does not match. */
    <U> CompletableFuture<U> toFuture(Predicate<T> filter, Function<T, U> convert) {
        T known = value();
        if (known != null && filter.test(known)) {
            return CompletableFuture.completedFuture(convert.apply(known));
        }
        CompletableFuture<U> result = new CompletableFuture<>();
        Consumer<T> listener = value -> {
            if (filter.test(value)) {
                Threads.spawn(() -> result.complete(convert.apply(value)));
            }
        };
        subscribe(listener);
        result.whenComplete((value, error) -> unsubscribe(listener)); // it may be canceled
        return result;
    }
}
