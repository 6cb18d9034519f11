package io.github.lockd;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.internal.config.Config;
import io.github.lockd.internal.config.Endpoint;
import io.github.lockd.internal.config.Environment;
import io.github.lockd.internal.config.Secrets;
import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class LockdClientBuilderTest {
    private static final Path MISSING = Path.of("missing.pem");

    @Test
    void hasDefaults() {
        Config config = config(builder(), Map.of("LOCKD_ENDPOINTS", " ", "LOCKD_TLS", "", "LOCKD_CACERT", "\"\""));
        assertEquals("[127.0.0.1:7400]", config.endpoints().toString());
        assertEquals(Duration.ofSeconds(15), config.ttl());
        assertEquals(Duration.ZERO, config.grace());
        assertEquals(Duration.ofSeconds(10), config.timeout());
        assertEquals(NodePreference.LEADER, config.prefer());
        assertFalse(config.security().current().usesTls());
        assertFalse(config.security().hasFiles());
        assertNull(config.security().current().credential());
    }

    @Test
    void passesOnItsSettings() {
        HostResolver resolver = host -> new InetAddress[0];
        Tracer tracer = () -> null;
        Consumer<SessionState> listener = state -> {};
        Config config = config(builder().ttl(Duration.ofMinutes(10)).disconnectGrace(Duration.ofSeconds(1))
                .timeout(Duration.ofMillis(1)).identity("web").program("billing").prefer(NodePreference.LEARNERS)
                .resolver(resolver).tracer(tracer).sessionListener(listener), Map.of());
        assertEquals(Duration.ofMinutes(10), config.ttl());
        assertEquals(Duration.ofSeconds(1), config.grace());
        assertEquals(Duration.ofMillis(1), config.timeout());
        assertEquals("web", config.identity().name());
        assertEquals("billing", config.identity().program());
        assertEquals(NodePreference.LEARNERS, config.prefer());
        assertSame(resolver, config.resolver());
        assertSame(tracer, config.tracer());
        assertSame(listener, config.sessionListener());
    }

    @Test
    void settingsOverrideVariables(@TempDir Path directory) throws Exception {
        Path file = Files.writeString(directory.resolve("credential"), "from the file\n");
        Map<String, String> variables = Map.of("LOCKD_ENDPOINTS", "'a:1 b'", "LOCKD_TLS", "Yes",
                "LOCKD_SERVER_NAME", "variable", "LOCKD_CREDENTIAL_FILE", file.toString());
        assertEquals("[a:1, b:7400] variable from the file", describe(config(builder(), variables)));

        LockdClientBuilder builder = builder().endpoints("c,d", "e").serverName("setting").credential("value\n");
        assertEquals("[c:7400, d:7400, e:7400] setting value", describe(config(builder, variables)));
    }

    @Test
    void selectsTls() throws Exception {
        Map<String, String> unusable = Map.of("LOCKD_TLS", "true", "LOCKD_CACERT", "missing", "LOCKD_KEY", "missing");
        assertTrue(usesTls(builder().tls(true), Map.of("LOCKD_TLS", "false")));
        assertTrue(usesTls(builder(), Map.of("LOCKD_ENDPOINTS", "a,tls://b", "LOCKD_TLS", "false")));
        assertTrue(usesTls(builder().sslContext(SSLContext.getDefault()), unusable));
        assertFalse(usesTls(builder().tls(false), unusable));
        assertFalse(usesTls(builder().serverName("n1"), Map.of("LOCKD_TLS", "off")));
    }

    @Test
    void anEndlessTimeoutFitsInNanoseconds() {
        Duration timeout = config(builder().timeout(ChronoUnit.FOREVER.getDuration()), Map.of()).timeout();
        assertTrue(timeout.toNanos() < Long.MAX_VALUE / 2);
    }

    @Test
    void rejectsInvalidSettings() throws Exception {
        SSLContext uninitialized = SSLContext.getInstance("TLS");
        assertInvalid("endpoints must", b -> b.endpoints(List.of()));
        assertInvalid("endpoints: invalid", b -> b.endpoints("a", "b:0"));
        assertInvalid("ttl", b -> b.ttl(Duration.ofMillis(999)));
        assertInvalid("ttl", b -> b.ttl(Duration.ofMinutes(10).plusNanos(1)));
        assertInvalid("disconnectGrace", b -> b.disconnectGrace(Duration.ofMillis(999)));
        assertInvalid("timeout", b -> b.timeout(Duration.ZERO));
        assertInvalid("invalid identity", b -> b.identity("é".repeat(512) + "x"));
        assertInvalid("invalid program", b -> b.program("é".repeat(129)));
        assertInvalid("credential is empty", b -> b.credential(" "));
        assertInvalid("serverName", b -> b.tls(true).serverName("n1:7400"));
        assertInvalid("sslContext is not usable", b -> b.sslContext(uninitialized));
        assertThrows(NullPointerException.class, () -> builder().endpoints("a", null));
    }

    @Test
    void rejectsConflictingSettings() throws Exception {
        SSLContext context = SSLContext.getDefault();
        assertInvalid("disconnectGrace", b -> b.disconnectGrace(Duration.ofSeconds(3)).ttl(Duration.ofSeconds(2)));
        assertInvalid("tls(false)", b -> b.tls(false).endpoints("tls://a"));
        assertInvalid("tls(false)", b -> b.tls(false).caFile(MISSING));
        assertInvalid("tls(false)", b -> b.tls(false).sslContext(context));
        assertInvalid("sslContext cannot", b -> b.sslContext(context).certFile(MISSING));
        assertInvalid("keyFile", b -> b.keyFile(MISSING));
        assertInvalid("credential cannot", b -> b.credential("secret").credentialFile(MISSING));
    }

    @Test
    void errorsNameTheVariable() {
        for (String suffix : List.of("ENDPOINTS", "TLS", "CACERT", "CERT", "KEY", "CREDENTIAL_FILE")) {
            assertInvalid("LOCKD_" + suffix, b -> config(b, Map.of("LOCKD_" + suffix, "no/such/thing")));
        }
    }

    private static LockdClientBuilder builder() {
        return new LockdClientBuilder();
    }

    private static Config config(LockdClientBuilder builder, Map<String, String> variables) {
        return builder.toConfig(Environment.of(variables));
    }

    private static boolean usesTls(LockdClientBuilder builder, Map<String, String> variables) {
        return config(builder, variables).security().current().usesTls();
    }

    private static String describe(Config config) {
        Secrets secrets = config.security().current();
        String serverName = secrets.newEngine(new Endpoint("host", 1)).getPeerHost();
        return config.endpoints() + " " + serverName + " " + new String(secrets.credential(), UTF_8);
    }

    private static void assertInvalid(String prefix, Consumer<LockdClientBuilder> settings) {
        LockdClientBuilder builder = builder();
        IllegalArgumentException e = assertThrows(IllegalArgumentException.class, () -> {
            settings.accept(builder);
            config(builder, Map.of());
        });
        assertTrue(e.getMessage().startsWith(prefix), e.getMessage());
    }
}
