package io.github.lockd.internal.net;

import io.github.lockd.internal.config.Config;
import io.github.lockd.internal.config.Endpoint;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Log;
import io.github.lockd.internal.util.Text;
import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.Message;
import java.io.IOException;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/**
 * Finds a node and connects to it. Its methods block, and several threads may call them at once.
 */
public final class Dialer {
    private static final long FIRST_WARNING = 2 * Clock.SECOND;
    private static final long SECOND_WARNING = 15 * Clock.SECOND;
    private static final long WARNING_INTERVAL = 60 * Clock.SECOND;
    /** The time for which a search that has a tolerable node waits for an ideal one. */
    private static final long SHORT_PATIENCE = 200 * Clock.MILLISECOND;

    private static final String NO_RESPONSE = "no response; check that it is a client port, not an HTTP port";

    private final Config config;
    private final Cluster cluster;
    private final Connector connector;
    private volatile String problem = "";

    Dialer(Config config, Cluster cluster) {
        this.config = config;
        this.cluster = cluster;
        connector = new Connector(config);
    }

    /** Tries the nodes until one accepts a connection, or until the thread is interrupted. */
    public Greeted dial(Goal goal) throws InterruptedException {
        Search search = new Search(goal);
        try {
            Greeted greeted = search.run();
            problem = "";
            return greeted;
        } finally {
            search.close();
        }
    }

    /** Connects to the first of the nodes that responds within the limit. */
    Greeted dialPromptly(List<Cluster.Member> nodes, long limit) throws IOException, InterruptedException {
        for (Cluster.Member node : nodes) {
            try {
                Greeted greeted = connector.connect(node.endpoint(), cluster.expected(), false);
                Message.Welcome welcome = greeted.welcome();
                // A load balancer may have selected another node.
                boolean isUsable = welcome.node() == node.id() && welcome.hasLeader() && cluster.includes(welcome);
                if (isUsable && greeted.latency() <= limit) {
                    return greeted;
                }
                greeted.connection().close();
            } catch (IOException e) {
                Log.debug("cannot move to " + node.endpoint() + ": " + e.getMessage());
            }
        }
        throw new IOException("no node responded in time");
    }

    /** Describes why the client is not connected, or returns an empty string. It does not block. */
    public String problem() {
        return problem;
    }

    /** One call of {@link #dial}. A slow attempt continues while further ones start. */
    private final class Search {
        private final Goal goal;
        private final BlockingQueue<Attempt> finished = new LinkedBlockingQueue<>();
        private final Map<Attempt, Endpoint> running = new LinkedHashMap<>();
        /** The latest failure of each endpoint. */
        private final Map<Endpoint, Exception> failures = new LinkedHashMap<>();
        private final long start = Clock.now();
        private long nextWarning = FIRST_WARNING;
        private Greeted fallback;

        Search(Goal goal) {
            this.goal = goal;
        }

        Greeted run() throws InterruptedException {
            for (int round = 0; ; round++) {
                Cluster.Id expected = cluster.expected();
                List<Endpoint> endpoints = cluster.endpoints(goal.avoid());
                for (Endpoint endpoint : endpoints) {
                    Greeted ideal = isDue(endpoint) ? attempt(endpoint, expected) : null;
                    if (ideal != null) {
                        return ideal;
                    }
                }
                if (fallback != null && cluster.admit(fallback.welcome())) {
                    return replaceFallback(null);
                }
                if (failures.keySet().containsAll(endpoints)) {
                    judge(expected);
                }
                Greeted ideal = await(null, Backoff.delay(round));
                if (ideal != null) {
                    return ideal;
                }
            }
        }

        /** Spaces out the attempts for a slow endpoint, which may be an overloaded node. */
        private boolean isDue(Endpoint endpoint) {
            List<Attempt> slow = running.keySet().stream().filter(a -> running.get(a).equals(endpoint)).toList();
            return slow.isEmpty() || Clock.now() - slow.get(slow.size() - 1).start > goal.patience() << slow.size();
        }

        private Greeted attempt(Endpoint endpoint, Cluster.Id expected) throws InterruptedException {
            long patience = fallback == null ? goal.patience() : Math.min(goal.patience(), SHORT_PATIENCE);
            long headStart = connector.hasAddresses(endpoint) ? patience : Math.min(patience, Connector.STAGGER);
            Attempt attempt = Attempt.start(
                    () -> connector.connect(endpoint, expected, goal.purpose() == Goal.Purpose.WATCH), finished::add);
            running.put(attempt, endpoint);
            return await(attempt, headStart);
        }

        /** Returns an ideal connection, or null after the timeout or the end of {@code awaited}. */
        private Greeted await(Attempt awaited, long timeout) throws InterruptedException {
            long deadline = Clock.now() + timeout;
            while (true) {
                Attempt attempt = finished.poll(deadline - Clock.now(), TimeUnit.NANOSECONDS);
                Greeted ideal = attempt == null ? null : evaluate(attempt);
                if (ideal != null) {
                    return ideal;
                }
                report();
                if (attempt == null || attempt == awaited) {
                    return null;
                }
            }
        }

        private Greeted evaluate(Attempt attempt) {
            Endpoint endpoint = running.remove(attempt);
            Greeted greeted;
            try {
                greeted = attempt.result();
            } catch (ExecutionException e) {
                failures.put(endpoint, e.getCause() instanceof Exception cause ? cause : e);
                return null;
            }
            failures.remove(endpoint);
            if (goal.isIdeal(greeted.welcome(), cluster.isPinned()) && cluster.admit(greeted.welcome())) {
                return greeted;
            }
            boolean isBetter = fallback == null || !fallback.welcome().hasLeader();
            Greeted unused = isBetter && goal.isTolerable(greeted.welcome()) ? replaceFallback(greeted) : greeted;
            if (unused != null) {
                unused.connection().close();
            }
            return null;
        }

        private Greeted replaceFallback(Greeted next) {
            Greeted previous = fallback;
            fallback = next;
            return previous;
        }

        /** Draws the conclusion from a round in which no node sent Welcome. */
        private void judge(Cluster.Id expected) {
            for (Map.Entry<Endpoint, Exception> entry : List.copyOf(failures.entrySet())) {
                if (entry.getValue() instanceof Connector.Refusal refusal && !Codes.isRetryable(refusal.code())) {
                    if (refusal.code() == Codes.WRONG_CLUSTER) {
                        cluster.leave(expected);
                    } else {
                        String subject = "connect to " + entry.getKey();
                        goal.onRejected().accept(() -> Codes.rejection(subject, refusal.code(), refusal.getMessage()));
                    }
                    failures.clear();
                    return;
                }
            }
        }

        private void report() {
            if (goal.purpose() == Goal.Purpose.REPLACE) {
                return;
            }
            Map<Endpoint, String> causes = new LinkedHashMap<>();
            running.values().forEach(endpoint -> causes.put(endpoint, NO_RESPONSE));
            failures.forEach((endpoint, e) -> causes.put(endpoint, Objects.toString(e.getMessage(), e.toString())));
            if (causes.isEmpty()) {
                return;
            }
            List<String> parts = new ArrayList<>();
            causes.forEach((endpoint, cause) -> parts.add(endpoint + ": " + cause));
            parts.add(config.security().certificateProblem());
            parts.remove("");
            problem = Text.escape("cannot connect to lockd (" + String.join("; ", parts) + ")");
            long elapsed = Clock.now() - start;
            if (elapsed >= nextWarning) {
                nextWarning = elapsed < SECOND_WARNING ? SECOND_WARNING : elapsed + WARNING_INTERVAL;
                Log.warn(problem + " for " + Text.duration(elapsed)
                        + "; retrying. The endpoints come from the builder or LOCKD_ENDPOINTS.");
            }
        }

        void close() {
            running.keySet().forEach(Attempt::abandon);
            if (fallback != null) {
                fallback.connection().close();
            }
        }
    }
}
