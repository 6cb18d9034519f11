package io.github.lockd.internal.net;

import io.github.lockd.NodePreference;
import io.github.lockd.internal.util.Clock;
import java.util.Comparator;
import java.util.List;
import java.util.SplittableRandom;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.stream.Stream;

/** Moves a client to the node that it prefers, if that node responds promptly. */
final class Mover {
    static final long PROMPT = 200 * Clock.MILLISECOND;

    /**
     * A move waits for one to two times this delay, so that clients do not all reconnect at once.
     */
    private static final long DELAY = 10 * Clock.SECOND;
    private static final int MAX_TARGETS = 3;

    private final Loop loop;
    private final NodePreference preference;
    private final Links links;
    /** Gives each client its own fixed order of the learners. */
    private final long seed = ThreadLocalRandom.current().nextLong();
    private Loop.Timer timer;
    private Attempt attempt;
    private boolean isImminent;

    Mover(Loop loop, NodePreference preference, Links links) {
        this.loop = loop;
        this.preference = preference;
        this.links = links;
    }

    boolean isImminent() {
        return isImminent;
    }

    void moveLater() {
        if (timer == null && attempt == null) {
            timer = loop.after(DELAY + ThreadLocalRandom.current().nextLong(DELAY), this::moveNow);
        }
    }

    void moveNow() {
        cancel();
        List<Cluster.Member> targets = links.active() == null ? List.of() : betterThan(links.active().welcome.node());
        if (targets.isEmpty()) {
            return;
        }
        attempt = Attempt.start(() -> links.dialer.dialPromptly(targets, PROMPT),
                finished -> loop.execute(() -> finish(finished)));
        isImminent = true;
        timer = loop.after(PROMPT, () -> {
            isImminent = false;
            links.moved(null);
        });
    }

    void cancel() {
        Attempt running = attempt;
        forget();
        if (running != null) {
            running.abandon();
        }
    }

    private void forget() {
        if (timer != null) {
            timer.cancel();
        }
        timer = null;
        attempt = null;
        isImminent = false;
    }

    private void finish(Attempt finished) {
        if (finished == attempt) {
            forget();
            try {
                links.moved(finished.result());
            } catch (ExecutionException e) {
                links.moved(null);
            }
        }
    }

    /** Returns the nodes that are preferable to the current one, with the best first. */
    private List<Cluster.Member> betterThan(long current) {
        long leader = links.cluster.leader();
        Stream<Cluster.Member> members = links.cluster.members().stream();
        if (preference == NodePreference.LEADER) {
            return members.filter(member -> member.id() == leader && leader != current).toList();
        }
        return members.filter(member -> !member.voter() || (current == leader && member.id() != leader))
                .sorted(Comparator.comparing(Cluster.Member::voter)
                        .thenComparingLong(member -> new SplittableRandom(seed ^ member.id()).nextLong()))
                .takeWhile(member -> member.id() != current)
                .limit(MAX_TARGETS)
                .toList();
    }
}
