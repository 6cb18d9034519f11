package io.github.lockd.internal;

import io.github.lockd.ClientClosedException;
import io.github.lockd.EventStream;
import io.github.lockd.LockEvent;
import io.github.lockd.LockdException;
import io.github.lockd.RejectedException;
import io.github.lockd.Watch;
import io.github.lockd.internal.net.Backoff;
import io.github.lockd.internal.net.Connection;
import io.github.lockd.internal.net.Dialer;
import io.github.lockd.internal.net.Goal;
import io.github.lockd.internal.net.Greeted;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.Text;
import io.github.lockd.internal.util.Threads;
import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.Message;
import java.io.IOException;
import java.time.Duration;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** Implements {@link EventStream} with its own thread and connection. */
final class Watcher<T> implements EventStream<T> {
    /** The events that wait for the consumer. Beyond them, the node keeps the backlog. */
    private static final int CAPACITY = 256;
    /** A healthy node reports progress every 3 seconds. */
    private static final long SILENCE_TIMEOUT = 8 * Clock.SECOND;

    /** Completes when a node has confirmed the watch. */
    final CompletableFuture<Void> confirmed = new CompletableFuture<>();

    private final Dialer dialer;
    private final String subject;
    private final Trace trace;
    private final WatchCursor cursor;
    private final Converter<T> converter;
    private final Consumer<Watcher<?>> onEnd;
    private final Thread thread = Threads.tracked("lockd-watch", this::run);
    /** The events. An empty element marks the end, and stays in the queue. */
    private final BlockingQueue<Optional<T>> events = new LinkedBlockingQueue<>();
    private final Semaphore room = new Semaphore(CAPACITY);
    private volatile Supplier<? extends LockdException> failure;
    private volatile boolean isClosed;
    private int retries;

    Watcher(Engine engine, Watch watch, Converter<T> converter, Consumer<Watcher<?>> onEnd) {
        this.converter = converter;
        this.onEnd = onEnd;
        dialer = engine.transport.dialer();
        subject = "watch " + Text.quote(watch.name());
        trace = engine.telemetry.currentTrace();
        cursor = new WatchCursor(watch, converter.needsWaiters());
    }

    void start() {
        thread.start();
    }

    @Override
    public T take() throws InterruptedException {
        return unwrap(events.take());
    }

    @Override
    public Optional<T> poll(Duration timeout) throws InterruptedException {
        Optional<T> next = events.poll(Arguments.timeout(timeout), TimeUnit.NANOSECONDS);
        return next == null ? Optional.empty() : Optional.of(unwrap(next));
    }

    private T unwrap(Optional<T> next) {
        if (next.isEmpty() || isClosed) {
            events.add(Optional.empty());
            throw isClosed ? closed() : failure.get();
        }
        room.release();
        return next.get();
    }

    @Override
    public void close() {
        isClosed = true;
        end(this::closed);
    }

    private ClientClosedException closed() {
        return new ClientClosedException(subject + ": the stream or its client is closed");
    }

    private void end(Supplier<? extends LockdException> cause) {
        if (failure == null) {
            failure = cause;
            events.add(Optional.empty());
            confirmed.completeExceptionally(cause.get());
            thread.interrupt();
            onEnd.accept(this);
        }
    }

    private void run() {
        try {
            Set<Long> avoid = Set.of();
            while (failure == null) {
                Greeted node = dialer.dial(new Goal(Goal.Purpose.WATCH, avoid, Clock.SECOND, this::onRejected));
                try (Connection connection = node.connection()) {
                    follow(connection, node.welcome());
                } catch (IOException e) {
                    Log.debug(subject + ": " + e.getMessage());
                }
                avoid = Set.of(node.welcome().node());
                TimeUnit.NANOSECONDS.sleep(Backoff.delay(retries++));
            }
        } catch (InterruptedException | ClientClosedException e) {
            end(this::closed);
        } catch (RuntimeException | Error e) {
            end(() -> new LockdException(subject + ": internal error", e));
        }
    }

    /** Once the watch is running, a rejection may come from a credential that is being rotated. */
    private void onRejected(Supplier<RejectedException> rejection) {
        if (!confirmed.isDone()) {
            end(rejection);
        }
    }

    /** Delivers the events of one connection until it fails. */
    private void follow(Connection connection, Message.Welcome welcome) throws IOException, InterruptedException {
        connection.send(cursor.request().frame(1, trace.bytes()));
        while (failure == null) {
            Message message = receive(connection);
            if (message instanceof Message.Failure rejection) {
                onFailure(rejection);
                return;
            }
            Optional<LockEvent> event = cursor.advance(message, welcome.incarnation());
            if (message instanceof Message.Reply) {
                confirmed.complete(null);
            } else {
                retries = 0;
            }
            Optional<T> item = event.isPresent() ? converter.convert(event.get()) : Optional.empty();
            if (item.isPresent()) {
                room.acquire();
                events.add(item);
            }
        }
    }

    /**
     * Returns the next message of the watch. Other messages do not show that the node is current.
     */
    private static Message receive(Connection connection) throws IOException, InterruptedException {
        long deadline = Clock.now() + SILENCE_TIMEOUT;
        while (true) {
            Message message = connection.receive(deadline - Clock.now());
            if (message instanceof Message.Response || message instanceof Message.Changed
                    || message instanceof Message.Resync) {
                return message;
            }
        }
    }

    private void onFailure(Message.Failure rejection) throws InterruptedException {
        if (Codes.isRetryable(rejection.code())) {
            TimeUnit.NANOSECONDS.sleep(rejection.retryAfter());
        } else {
            end(() -> Codes.rejection(subject, rejection.code(), rejection.text()));
        }
    }

    /** Turns an event into an item of the stream, or into none. It runs on the stream's thread. */
    interface Converter<T> {
        Optional<T> convert(LockEvent event) throws InterruptedException;

        /** Returns whether the items depend on the waiters of the lock. */
        default boolean needsWaiters() {
            return true;
        }
    }
}
