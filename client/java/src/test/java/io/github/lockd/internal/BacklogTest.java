package io.github.lockd.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import org.junit.jupiter.api.Test;

/** Tests the order of the backlog. Each letter of a request is one of its lock names. */
class BacklogTest {
    private final Backlog<String> backlog = new Backlog<>();
    private long count;

    private void add(long now, String requests) {
        for (String request : requests.split(" ")) {
            backlog.add(request, List.of(request.replaceAll("\\d", "").split("")), count++, now);
        }
    }

    private void assertOrder(long now, String requests) {
        for (String request : requests.split(" ")) {
            assertEquals(request, backlog.take(now));
        }
        assertTrue(backlog.isEmpty());
    }

    @Test
    void newestGoesFirstFromATimeoutUntilTheBacklogIsEmpty() {
        add(0, "a b c");
        backlog.onGaveUp(10);
        assertOrder(1, "c b a");
        backlog.onGaveUp(10);
        add(0, "a b c");
        assertOrder(1, "a b c");
    }

    @Test
    void requestsForOneLockKeepTheirOrder() {
        add(0, "c a1 b1 ab2 ab3 b4 d");
        backlog.onGaveUp(10);
        assertOrder(1, "d b1 a1 ab2 ab3 b4 c");
    }

    @Test
    void requestWithoutADeadlineDoesNotStarve() {
        add(0, "a");
        add(1, "b c");
        backlog.onGaveUp(10);
        backlog.onGaveUp(1);
        assertOrder(20, "a c b");
    }

    @Test
    void postponedRequestKeepsItsPlaceAndDelaysOnlyItsLock() {
        add(0, "a1 a2 a3 b");
        assertEquals("a1", backlog.take(0));
        assertEquals("a2", backlog.take(0));
        backlog.suspend("a1", List.of("a"), 0, 0);
        backlog.suspend("a2", List.of("a"), 1, 0);
        backlog.resume("a2");
        assertEquals("b", backlog.take(0));
        assertFalse(backlog.hasNext());
        backlog.resume("a1");
        assertOrder(0, "a1 a2 a3");
    }

    @Test
    void largeBacklogSkipsRemovedRequests() {
        int size = 100_000;
        for (int i = 0; i <= size; i++) {
            backlog.add("r" + i, List.of("lock" + i), i, 0);
        }
        backlog.onGaveUp(10);
        for (int i = 0; i <= size; i += 2) {
            backlog.remove("r" + i);
            assertFalse(backlog.contains("r" + i));
        }
        for (int i = size - 1; i > 0; i -= 2) {
            assertEquals("r" + i, backlog.take(1));
        }
        assertTrue(backlog.isEmpty());
    }
}
