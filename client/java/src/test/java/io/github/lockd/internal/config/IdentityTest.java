package io.github.lockd.internal.config;

import static io.github.lockd.internal.config.Securities.assertInvalid;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

class IdentityTest {
    @Test
    void settingOverridesVariable() {
        assertEquals("chosen", identity("chosen", "ignored").name());
        assertEquals("é".repeat(512), identity("", "é".repeat(512)).name());
    }

    @Test
    void defaultIsHostAndPid() throws Exception {
        Identity identity = identity("", "");
        assertEquals(Commands.run(Path.of("."), List.of("uname", "-n")).strip(), identity.host());
        assertEquals(ProcessHandle.current().pid(), identity.pid());
        String pattern = Pattern.quote(identity.host() + ":" + identity.pid()) + "(-[0-9a-f]{6})?";
        assertTrue(identity.name().matches(pattern), identity.name());
    }

    @Test
    void invalidVariableIsRejectedUnlessOverridden() {
        for (String variable : List.of("é".repeat(512) + "x", "web\n1", "web\233")) {
            assertInvalid(() -> identity("", variable), "LOCKD_IDENTITY", "unset it");
            assertEquals("chosen", identity("chosen", variable).name());
        }
    }

    @Test
    void variableIsTrimmed() {
        assertEquals("web", identity("", " web\r").name());
        assertEquals(identity("", ""), identity("", " \r"));
    }

    @Test
    void containersGetASuffix() {
        assertFalse(ThisProcess.mayBeContainer("Linux", 2, "pid:[4026531836]"));
        assertFalse(ThisProcess.mayBeContainer("Mac OS X", 2, ""));
        assertTrue(ThisProcess.mayBeContainer("Linux", 1, "pid:[4026531836]"));
        assertTrue(ThisProcess.mayBeContainer("Linux", 2, "pid:[4026532000]"));
        assertTrue(ThisProcess.mayBeContainer("Linux", 2, ""));
    }

    @Test
    void programIsNeverAnArgument() {
        assertEquals("my app.jar", ThisProcess.program("lib dir/my app.jar --key a/secret.jar", "lib dir/my app.jar"));
        assertEquals("app.jar", ThisProcess.program("app.jar", "app.jar"));
        assertEquals("com.example.Main", ThisProcess.program("com.example.Main a/secret.jar", "app.jar"));
        assertEquals("com.example.Main", ThisProcess.program("com.example.Main secret", "com"));
        assertEquals("com.example.Main", ThisProcess.program("billing/com.example.Main secret", ""));
        assertEquals("java", ThisProcess.program("", ""));
    }

    private static Identity identity(String name, String variable) {
        return Identity.of(name, "", Environment.of(Map.of("LOCKD_IDENTITY", variable)));
    }
}
