package io.github.lockd.internal.net;

import io.github.lockd.internal.config.Config;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.wire.Message;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;

/**
 * Keeps a transport connected. Requests use the active link. If its node stops responding, a second
 * link becomes active and the first stays on standby. The first of them to prove that it reaches
 * the leader remains.
 */
final class Links {
    final Cluster cluster;
    final Dialer dialer;

    private final Loop loop;
    private final Transport transport;
    private final Mover mover;
    /** The connections of closed links that must stay open. */
    private final List<Connection> kept = new ArrayList<>();
    private boolean keepsConnections;
    private Link active;
    private Link standby;
    private Attempt search;
    private long searchCount;
    /** The number of links that have failed since the last proof. */
    private int failures;

    Links(Loop loop, Config config, Transport transport) {
        this.loop = loop;
        this.transport = transport;
        cluster = new Cluster(config.endpoints(), () -> loop.execute(this::leaveCluster));
        dialer = new Dialer(config, cluster);
        mover = new Mover(loop, config.prefer(), this);
    }

    /** Returns the link for requests, or null. */
    Link active() {
        return active;
    }

    /** Returns the previous link, or null. */
    Link standby() {
        return standby;
    }

    /** Returns whether the first requests wait for a move to the preferred node. */
    boolean isAboutToMove() {
        return mover.isImminent();
    }

    /** Starts to connect, unless there is a link. */
    void connect() {
        if (active == null && search == null) {
            startSearch(Goal.Purpose.RECONNECT, Set.of());
        }
    }

    /** Starts to search for a better node than the active one. */
    void replace() {
        if (search == null) {
            long previous = (standby == null ? active : standby).welcome.node();
            startSearch(Goal.Purpose.REPLACE, Set.copyOf(List.of(active.welcome.node(), previous)));
        }
    }

    /** Stops a search, and returns whether there was one. */
    boolean stopSearch() {
        Attempt stopped = search;
        search = null;
        if (stopped != null) {
            stopped.abandon();
        }
        return stopped != null;
    }

    /** Keeps only the given link, and returns whether that node had been suspected. */
    boolean confirm(Link link) {
        link.owesProofSince = 0;
        link.hasProved = true;
        failures = 0;
        boolean wasSuspected = stopSearch() || link == standby;
        if (link == standby) {
            use(link);
        } else if (standby != null) {
            closeStandby();
            transport.keepAlive(); // the closed connection must not count as a disconnect
        }
        return wasSuspected;
    }

    void receive(Link link, Message message) {
        if (message instanceof Message.Nodes nodes && link == active && cluster.includes(link.welcome)) {
            cluster.update(nodes);
            mover.moveLater();
        }
        transport.receive(link, message);
    }

    void fail(Link link, IOException cause) {
        Log.debug("lost the connection to a node: " + cause.getMessage());
        if (link == standby) {
            closeStandby();
        } else if (link == active) {
            failures++;
            stopSearch();
            use(standby);
        }
    }

    /** Completes a move. {@code greeted} is null if the client stays. */
    void moved(Greeted greeted) {
        Link link = greeted == null ? null : adopt(greeted);
        if (link != null) {
            stopSearch();
            use(link);
        }
        transport.pump();
    }

    /** Closes all links. The transport reconnects if it needs to. */
    void reset() {
        pause();
        use(null);
    }

    /** Stops all connection attempts. */
    void pause() {
        stopSearch();
        mover.cancel();
    }

    void keepConnectionsOpen() {
        keepsConnections = true;
    }

    /** Takes the connection of a link that was closed. */
    void dispose(Connection connection) {
        if (keepsConnections) {
            kept.add(connection);
        } else {
            connection.close();
        }
    }

    /** Closes all links and all connections. */
    void close() {
        reset();
        kept.forEach(Connection::close);
    }

    /** Makes a link, which may be null, the only one. */
    private void use(Link link) {
        if (standby != link) {
            closeStandby();
        }
        if (active != null) {
            active.close();
        }
        standby = null;
        active = link;
        transport.onSwitch();
    }

    private void closeStandby() {
        if (standby != null) {
            standby.close();
            standby = null;
        }
    }

    private void leaveCluster() {
        if (active != null && !cluster.includes(active.welcome)) {
            use(null);
        }
        transport.onClusterReplaced();
    }

    private void startSearch(Goal.Purpose purpose, Set<Long> avoid) {
        searchCount++;
        long number = searchCount;
        Goal goal = new Goal(purpose, avoid, transport.patience(), rejection -> loop.execute(() -> {
            if (number == searchCount) { // an earlier search may have used an earlier credential
                transport.onRejected(rejection);
            }
        }));
        long delay = failures > 1 ? Backoff.delay(failures - 2) : 0;
        search = Attempt.start(() -> {
            TimeUnit.NANOSECONDS.sleep(delay);
            return dialer.dial(goal);
        }, attempt -> loop.execute(() -> found(attempt)));
    }

    private void found(Attempt attempt) {
        if (attempt != search) {
            return;
        }
        search = null;
        try {
            Greeted greeted = attempt.result();
            Link link = adopt(greeted);
            if (link != null) {
                activate(link, greeted.latency());
                return;
            }
        } catch (ExecutionException e) {
            Log.warn("cannot connect", e.getCause());
        }
        failures++;
        transport.pump();
    }

    private void activate(Link link, long latency) {
        closeStandby();
        standby = active;
        active = link;
        // After a failover, the preferred node may be the one that has just failed.
        if (standby == null && latency <= Mover.PROMPT) {
            mover.moveNow();
        } else {
            mover.moveLater();
        }
        transport.onSwitch();
    }

    private Link adopt(Greeted greeted) {
        try {
            if (cluster.includes(greeted.welcome())) {
                return new Link(loop, greeted, this);
            }
        } catch (IOException e) {
            Log.debug("cannot use a connection: " + e);
        }
        greeted.connection().close();
        return null;
    }
}
