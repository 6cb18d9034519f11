package io.github.lockd.internal;

import io.github.lockd.ClientClosedException;
import io.github.lockd.EventStream;
import io.github.lockd.Watch;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The open streams of a client. It is safe for concurrent use. */
final class Watches {
    private final Engine engine;
    private final Set<Watcher<?>> open = ConcurrentHashMap.newKeySet();
    private volatile boolean isClosed;

    Watches(Engine engine) {
        this.engine = engine;
    }

    /** Starts a stream, and waits until a node has confirmed it. */
    <T> EventStream<T> open(Watch watch, Watcher.Converter<T> converter) throws InterruptedException {
        Watcher<T> watcher = new Watcher<>(engine, watch, converter, open::remove);
        open.add(watcher);
        try {
            if (isClosed) {
                throw new ClientClosedException("the client is closed");
            }
            new Operation<Void>(engine, "watch", watch.name()) {
                @Override
                void start() {
                    watcher.confirmed.whenCompleteAsync((ok, error) -> {
                        if (error == null) {
                            succeed(null);
                        } else {
                            fail((RuntimeException) error);
                        }
                    }, engine.loop);
                    engine.backgroundReleases.after(watcher::start);
                }

                @Override
                void withdraw() {} // the caller closes the stream
            }.run();
            return watcher;
        } catch (InterruptedException | RuntimeException e) {
            watcher.close();
            throw e;
        }
    }

    void close() {
        isClosed = true;
        open.forEach(Watcher::close);
    }
}
