package io.github.lockd.guard;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.LockdClient;
import io.github.lockd.UnavailableException;
import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Callable;
import org.junit.jupiter.api.Test;

class HoldersTest {
    private final List<List<?>> queries = new ArrayList<>();
    private Set<Long> current = Set.of(1L, 2L);
    /** Runs once, between the evaluation of the next query and its response. */
    private Callable<?> beforeResponse = () -> null;

    private final LockdClient client = (LockdClient) Proxy.newProxyInstance(
            LockdClient.class.getClassLoader(), new Class<?>[] {LockdClient.class}, (proxy, method, args) -> {
                assertEquals("validTokens licenses", method.getName() + " " + args[0]);
                return validTokens((List<?>) args[1]);
            });
    private final Holders holders = new Holders(client, "licenses");

    private List<?> validTokens(List<?> tokens) throws Exception {
        queries.add(tokens);
        List<?> valid = tokens.stream().filter(current::contains).toList();
        Callable<?> action = beforeResponse;
        beforeResponse = () -> null;
        action.call();
        return valid;
    }

    private void admit(long token) {
        holders.admit(FencingToken.of(token));
    }

    @Test
    void queriesOncePerTokenWithTheNewTokenFirst() {
        admit(1);
        admit(2);
        admit(1);
        admit(2);
        assertEquals(List.of(List.of(1L), List.of(2L, 1L)), queries);
    }

    @Test
    void rejectsOnlyTheReplacedHolder() {
        admit(1);
        admit(2);
        current = Set.of(1L, 3L);
        admit(3);
        admit(1);
        assertThrows(StaleTokenException.class, () -> admit(2));
    }

    @Test
    void checksAgainIfASuccessorWasAdmittedDuringTheQuery() {
        beforeResponse = () -> {
            current = Set.of(3L);
            admit(3);
            return null;
        };
        assertThrows(StaleTokenException.class, () -> admit(2));
    }

    @Test
    void admitsHoldersWhoseQueriesOverlap() {
        beforeResponse = () -> {
            admit(2);
            return null;
        };
        admit(1);
        queries.clear();
        admit(1);
        admit(2);
        assertEquals(List.of(), queries);
    }

    @Test
    void rejectsAnImpossibleTokenWithoutAQuery() {
        FencingToken token = FencingTokenTest.parse("9223372036854775808", null);
        assertThrows(StaleTokenException.class, () -> holders.admit(token));
        assertEquals(List.of(), queries);
    }

    @Test
    void failedQueryCanBeRetried() {
        UnavailableException outage = new UnavailableException("no response");
        beforeResponse = () -> {
            throw outage;
        };
        FencingException e = assertThrows(FencingException.class, () -> admit(1));
        assertEquals(503, e.httpStatus());
        assertSame(outage, e.getCause());
        admit(1);
    }

    @Test
    void preservesAnInterrupt() {
        beforeResponse = () -> {
            throw new InterruptedException();
        };
        FencingException e = assertThrows(FencingException.class, () -> admit(1));
        assertTrue(Thread.interrupted());
        assertEquals(503, e.httpStatus());
    }
}
