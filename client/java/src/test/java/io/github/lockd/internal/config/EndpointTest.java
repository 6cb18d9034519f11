package io.github.lockd.internal.config;

import static io.github.lockd.internal.config.Securities.assertInvalid;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import org.junit.jupiter.api.Test;

class EndpointTest {
    @Test
    void parsesHostsPortsAndSchemes() {
        assertParses("n1", "n1:7400", false);
        assertParses(" lockd_1.example.:1 ", "lockd_1.example.:1", false);
        assertParses("TLS://n1:65535//", "n1:65535", false);
        assertParses("lockd://10.0.0.255", "10.0.0.255:7400", true);
        assertParses("10.0.0.256", "10.0.0.256:7400", false);
        assertParses("10.0.0.1.example", "10.0.0.1.example:7400", false);
        assertParses("10.0.0.1.", "10.0.0.1.:7400", false);
        assertParses("::1", "[::1]:7400", true);
        assertParses("[::1]", "[::1]:7400", true);
        assertParses("https://[fe80::1%eth9]:80/", "[fe80::1%eth9]:80", true);
    }

    @Test
    void rejectsMalformedEndpoints() {
        for (String text : List.of("", "7400", ":7400", "n1:", "n1:0", "n1:65536", "n1:99999999999", "n1:http", "n1:-1",
                "n1:1:2", "[::1", "[::g]:1", "[::1]7400", "n1/path", "n 1", "n1;n2", "redis://n1", "tls://", "://n1")) {
            assertInvalid(() -> Endpoint.parse(text), "invalid endpoint \"" + text + "\"");
        }
    }

    @Test
    void suggestsBracketsForAnIpv6AddressWithAPort() {
        assertInvalid(() -> Endpoint.parse("fd00::1:17400"), "use brackets, as in [fd00::1]:17400");
        assertInvalid(() -> Endpoint.parse("tls://fd00::1:7400/"), "use brackets, as in [fd00::1]:7400");
        assertParses("[fd00::1]:7400", "[fd00::1]:7400", true);
        assertParses("[fd00::1:7400]", "[fd00::1:7400]:7400", true);
        assertParses("fd00::1:23", "[fd00::1:23]:7400", true);
        assertParses("fd00::7400", "[fd00::7400]:7400", true);
    }

    @Test
    void errorsOmitPasswordsAndControlCharacters() {
        for (String text : List.of("tls://user:secret@n1", "user:secret,more@n1", "n1?password=secret")) {
            assertFalse(assertInvalid(() -> Endpoint.parse(text)).contains("secret"));
            assertFalse(assertInvalid(() -> EndpointList.parse("endpoints", text)).contains("secret"));
        }
        assertFalse(assertInvalid(() -> Endpoint.parse("n1\033[2J")).contains("\033"));
    }

    @Test
    void listKeepsOrderAndDropsDuplicates() {
        EndpointList list = EndpointList.parse("endpoints", "b, \"a:1\"\nb:7400,,http://c,");
        assertEquals("[b:7400, a:1, c:7400]", list.endpoints().toString());
        assertFalse(list.requiresTls());
    }

    @Test
    void oneTlsSchemeAppliesToTheList() {
        assertTrue(EndpointList.parse("endpoints", "HTTPS://a,b").requiresTls());
        assertTrue(EndpointList.parse("endpoints", "a,tls://a").requiresTls());
    }

    private static void assertParses(String text, String expected, boolean isLiteral) {
        Endpoint endpoint = Endpoint.parse(text);
        assertEquals(expected, endpoint.toString());
        assertEquals(isLiteral, endpoint.isLiteral(), text);
        assertEquals(endpoint, Endpoint.parse(expected));
    }
}
