package io.github.lockd.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.HexFormat;
import java.util.List;
import org.junit.jupiter.api.Test;

class TraceTest {
    private static final String PARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    @Test
    void parsesTheFieldsOfAnyVersion() {
        for (String parent : List.of(PARENT, PARENT + "-later")) {
            assertEquals(PARENT.substring(3).replace("-", ""), HexFormat.of().formatHex(Trace.parse(parent).bytes()));
        }
        assertSame(Trace.NONE, Trace.parse(PARENT.replaceAll("[^-]", "0")));
    }

    @Test
    void rejectsAMalformedParent() {
        for (String parent : List.of("", PARENT + "0", PARENT.substring(0, 54), PARENT.replace('a', 'x'),
                "x" + PARENT.substring(1), "0x" + PARENT.substring(2),
                PARENT.replaceAll("[^-]", "0").substring(0, 54) + "x")) {
            assertThrows(IllegalArgumentException.class, () -> Trace.parse(parent));
        }
    }
}
