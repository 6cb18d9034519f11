package io.github.lockd.guard;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.lockd.Hold;
import java.lang.reflect.Proxy;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

class FencingTokenTest {
    /** Parses the values of the two headers. Null stands for a missing header. */
    static FencingToken parse(String token, String floor) {
        return FencingToken.fromHeaders(name -> name.equals("Lockd-Token") ? token : floor);
    }

    private static Hold hold(long token, long floor) {
        return (Hold) Proxy.newProxyInstance(Hold.class.getClassLoader(), new Class<?>[] {Hold.class},
                (proxy, method, args) -> method.getName().equals("token") ? token : floor);
    }

    @ParameterizedTest
    @CsvSource({
        ", , 428", "'', 5, 428", "-1, , 400", "+1, , 400", "1e3, , 400", "\u0661, , 400", "'1,2', , 400",
        "18446744073709551616, , 400", "5, x, 400", "5, -0, 400", "5, 6, 400", "5, 9223372036854775808, 400",
    })
    void rejectsInvalidHeaders(String token, String floor, int status) {
        assertEquals(status, assertThrows(FencingException.class, () -> parse(token, floor)).httpStatus());
    }

    @ParameterizedTest
    @CsvSource({
        "7, 5, 7, 5", "7, , 7, 7", "7, '', 7, 7", "7, 0, 7, 7", "0000000000000000000000007, 05, 7, 5",
        "18446744073709551615, 1, 18446744073709551615, 1",
    })
    void parsesValidHeaders(String token, String floor, String wantToken, String wantFloor) {
        assertEquals(Map.of("Lockd-Token", wantToken, "Lockd-Floor", wantFloor), parse(token, floor).headers());
    }

    @Test
    void sendsTheFloorOfAHold() {
        assertEquals(FencingToken.of(7, 5), FencingToken.fromHeaders(FencingToken.of(hold(7, 5)).headers()::get));
        assertNotEquals(FencingToken.of(7), FencingToken.of(hold(7, 5)));
    }

    @Test
    void unknownFloorExcludesNoReader() {
        assertEquals(1, FencingToken.of(hold(7, 0)).floor());
    }

    @ParameterizedTest
    @CsvSource({"-1, -1", "5, -1", "5, 6"})
    void rejectsInvalidNumbers(long token, long floor) {
        assertThrows(IllegalArgumentException.class, () -> FencingToken.of(token, floor));
    }
}
