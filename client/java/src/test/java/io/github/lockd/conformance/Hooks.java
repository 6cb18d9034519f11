package io.github.lockd.conformance;

import io.github.lockd.Hold;
import io.github.lockd.LockdClientBuilder;
import io.github.lockd.Tracer;
import java.net.InetAddress;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.logging.Handler;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import java.util.logging.Logger;

/** Application code that blocks forever after the "block" request. */
final class Hooks extends Handler {
    /** The logging framework keeps its loggers only weakly. */
    private static Logger logger;

    private final Line connect;
    private final String kind;
    private volatile boolean isArmed;

    Hooks(Line connect, LockdClientBuilder builder) {
        this.connect = connect;
        kind = connect.text("block");
        switch (kind) {
            case "logger" -> installLogHandler();
            case "callbacks" -> builder.sessionListener(state -> enter("sessionListener"));
            case "exporter" -> builder.tracer(new Tracer() {
                @Override
                public String traceParent() {
                    return null;
                }

                @Override
                public void export(Span span) {
                    enter(kind);
                }
            });
            case "resolver" -> builder.resolver(host -> {
                enter(kind);
                return InetAddress.getAllByName("127.0.0.1");
            });
            default -> {}
        }
    }

    private void installLogHandler() {
        logger = Logger.getLogger("io.github.lockd");
        logger.setLevel(Level.ALL);
        logger.addHandler(this);
    }

    void addCallbacks(Hold hold) {
        if (kind.equals("callbacks")) {
            hold.onLoss().thenRun(() -> enter("onLoss"));
            hold.onBreak().thenRun(() -> enter("onBreak"));
        }
    }

    void arm(Line request) {
        isArmed = true;
        List<String> names = kind.equals("callbacks") ? List.of("onLoss", "onBreak", "sessionListener") : List.of(kind);
        names.forEach(name -> request.event("item").put("name", name).write());
    }

    private void enter(String name) {
        if (isArmed) {
            connect.event("blocked").put("name", name).write();
            new CompletableFuture<>().join();
        }
    }

    @Override
    public void publish(LogRecord record) {
        enter(kind);
    }

    @Override
    public void flush() {}

    @Override
    public void close() {}
}
