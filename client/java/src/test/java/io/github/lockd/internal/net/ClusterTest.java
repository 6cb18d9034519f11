package io.github.lockd.internal.net;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.internal.util.Ids;
import io.github.lockd.internal.wire.Message;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;

class ClusterTest {
    private static final UUID CLUSTER = new UUID(1, 1);

    private static Message.Welcome welcome(UUID incarnation) {
        return new Message.Welcome(CLUSTER, incarnation, 7, new Message.Nodes(7, List.of()));
    }

    /** A node of a cluster that is forming sends a zero incarnation. */
    @Test
    void learnsTheIncarnationFromALaterWelcome() {
        AtomicBoolean isReplaced = new AtomicBoolean();
        Cluster cluster = new Cluster(List.of(), () -> isReplaced.set(true));
        UUID incarnation = new UUID(2, 2);
        for (UUID sent : List.of(Ids.NONE, incarnation, Ids.NONE)) {
            assertTrue(cluster.admit(welcome(sent)));
            assertTrue(cluster.includes(welcome(Ids.NONE)));
        }
        assertEquals(new Cluster.Id(CLUSTER, incarnation), cluster.expected());
        assertFalse(cluster.admit(welcome(new UUID(3, 3))));
        assertFalse(isReplaced.get());
    }
}
