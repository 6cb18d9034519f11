package io.github.lockd.internal;

import io.github.lockd.Break;
import io.github.lockd.EndReason;
import io.github.lockd.LockdClient;
import io.github.lockd.internal.config.Config;
import io.github.lockd.internal.config.EndpointList;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Latch;
import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.Message;
import io.github.lockd.internal.wire.Request;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.function.Predicate;

/** The access that {@code io.github.lockd.testing} needs to the clients of the code under test. */
public final class TestHook {
    /**
     * Maps a builder's endpoints, or null if it has none, to the factory of a test node's clients.
     * The result is null for an ordinary client.
     */
    public static volatile Function<EndpointList, Function<Config, LockdClient>> router = endpoints -> null;

    private TestHook() {}

    /** Returns whether a client has a request for a lock that has not completed. */
    public static boolean isAcquiring(Client client, String name) {
        return onLoop(client, engine -> engine.operations.stream()
                .anyMatch(operation -> operation instanceof Acquisition<?> a && a.spec.names.contains(name)));
    }

    /** Returns whether a client has received the grant with a token. */
    public static boolean hasGrant(Client client, long token) {
        return onLoop(client, engine -> hasSessionHold(engine, token) || engine.leases.find(token) != null);
    }

    /** Ends a hold as a break does, or with its whole session. It ignores an unknown token. */
    public static void endHold(Client client, long token, Break cause, boolean endSession) {
        Message.Revoked revoked = new Message.Revoked(null, token, EndReason.BROKEN, 0, false, 0, cause);
        onLoop(client, engine -> {
            engine.leases.onRevoked(revoked);
            if (hasSessionHold(engine, token) && endSession) {
                engine.session().lose(End.UNCONFIRMED);
            } else if (hasSessionHold(engine, token)) {
                engine.session().holds.of(token).forEach(hold -> hold.finish(End.revoked(revoked)));
            }
            return true;
        });
    }

    /** Removes a job and its periods from the cluster, and returns whether there was one. */
    public static boolean forgetJob(Client client, String name) throws InterruptedException {
        return new Exchange<>(client.engine, "forget the job", name, Trace.NONE, Request.forgetJob(name),
                answer -> answer.code() == Codes.OK).run();
    }

    /** Closes a client without waiting for its tasks or for the cluster. */
    public static void abandon(Client client) {
        onLoop(client, engine -> {
            engine.lifecycle.signal();
            engine.lifecycle.stop();
            return true;
        });
        client.close();
    }

    private static boolean hasSessionHold(Engine engine, long token) {
        return engine.hasSession() && !engine.session().holds.of(token).isEmpty();
    }

    /** Runs an action on a client's loop, and returns its result. A closed client gives false. */
    private static boolean onLoop(Client client, Predicate<Engine> action) {
        Engine engine = client.engine;
        CompletableFuture<Boolean> result =
                CompletableFuture.supplyAsync(() -> !engine.isStopped() && action.test(engine), engine.loop);
        new Latch(result).awaitUninterruptibly(Clock.FOREVER);
        return result.join();
    }
}
