package io.github.lockd;

import static java.util.Objects.requireNonNull;

import io.github.lockd.internal.Client;
import io.github.lockd.internal.TestHook;
import io.github.lockd.internal.config.Config;
import io.github.lockd.internal.config.EndpointList;
import io.github.lockd.internal.config.Environment;
import io.github.lockd.internal.config.Identity;
import io.github.lockd.internal.config.Security;
import io.github.lockd.internal.config.SecuritySettings;
import io.github.lockd.internal.util.Arguments;
import io.github.lockd.internal.util.InvalidArgumentException;
import java.net.InetAddress;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.Function;
import javax.net.ssl.SSLContext;

/**
 * Configures and creates a {@link LockdClient}. Every setting is optional.
 *
 * <pre>{@code
 * LockdClient client = LockdClient.builder()
 *         .endpoints("lockd-1:7400", "lockd-2:7400", "lockd-3:7400")
 *         .caFile(Path.of("ca.pem"))
 *         .credentialFile(Path.of("billing.credential"))
 *         .build();
 * }</pre>
 *
 * <h2>Environment</h2>
 *
 * <p>A setting that is not set comes from the same {@code LOCKD_*} environment variable as in the
 * {@code lockd} command. Each method names its variable. A blank variable counts as unset.
 *
 * <h2>Files</h2>
 *
 * <p>{@link #build()} reads the CA, certificate, key and credential files, and the client reads
 * them again for every new connection. To renew a certificate or rotate a credential, replace its
 * file. If a file is then missing, invalid or slow to read, or the key does not match the
 * certificate, the client uses the previous content. A pipe is read only once. The maximum size of
 * a file is 1 MiB.
 *
 * <p>A builder is not thread-safe. It can create several clients, which later changes do not
 * affect. Every method throws {@link NullPointerException} for a null argument.
 */
public final class LockdClientBuilder {
    private static final Duration MIN_TTL = Duration.ofSeconds(1);
    private static final Duration MAX_TTL = Duration.ofMinutes(10);

    /** Longer timeouts are reduced to this, so that a deadline in nanoseconds cannot overflow. */
    private static final Duration MAX_TIMEOUT = Duration.ofDays(36_500);

    private EndpointList endpoints;
    private Duration ttl = Duration.ofSeconds(15);
    private Duration disconnectGrace = Duration.ZERO;
    private Duration timeout = Duration.ofSeconds(10);
    private String identity = "";
    private String program = "";
    private NodePreference prefer = NodePreference.LEADER;
    private Boolean tls;
    private SSLContext sslContext;
    private Path caFile;
    private Path certFile;
    private Path keyFile;
    private String serverName;
    private String credential;
    private Path credentialFile;
    private Boolean insecure;
    private HostResolver resolver = InetAddress::getAllByName;
    private Tracer tracer;
    private Consumer<SessionState> sessionListener;

    LockdClientBuilder() {}

    /**
     * Sets the addresses of one or more nodes. The client discovers the other nodes. The default is
     * {@code LOCKD_ENDPOINTS}, or else {@code 127.0.0.1:7400}.
     *
     * <p>An address has the form {@code host}, {@code host:port} or {@code [::1]:port}. The default
     * port is 7400. The prefix {@code tls://} or {@code https://} enables TLS for all nodes. The
     * prefixes {@code lockd://}, {@code tcp://} and {@code http://} have no effect.
     *
     * @param endpoints the addresses; an element may list several, separated by commas or spaces
     * @return this builder
     * @throws IllegalArgumentException if an address is invalid, or if there is none
     */
    public LockdClientBuilder endpoints(String... endpoints) {
        return endpoints(Arrays.asList(requireNonNull(endpoints, "endpoints")));
    }

    /**
     * Sets the addresses of one or more nodes, like {@link #endpoints(String...)}.
     *
     * @param endpoints the addresses; an element may list several, separated by commas or spaces
     * @return this builder
     * @throws IllegalArgumentException if an address is invalid, or if there is none
     */
    public LockdClientBuilder endpoints(Collection<String> endpoints) {
        for (String endpoint : requireNonNull(endpoints, "endpoints")) {
            requireNonNull(endpoint, "endpoints contains null");
        }
        this.endpoints = EndpointList.parse("endpoints", String.join(",", endpoints));
        return this;
    }

    /**
     * Sets how long the cluster keeps the locks of an unresponsive client. A shorter TTL frees the
     * locks of a crashed process sooner. A longer one lets the client keep its locks through longer
     * outages and garbage collection pauses. The default is 15 seconds.
     *
     * <p>Outside Linux, a forward jump of the clock counts toward the TTL and can end a hold,
     * because the client cannot distinguish it from a suspend of the machine.
     *
     * @param ttl the TTL of the client's session, from 1 second to 10 minutes
     * @return this builder
     * @throws IllegalArgumentException if the TTL is out of range
     */
    public LockdClientBuilder ttl(Duration ttl) {
        if (!isValidTtl(requireNonNull(ttl, "ttl"))) {
            throw new InvalidArgumentException("ttl must be from 1 second to 10 minutes, not " + ttl);
        }
        this.ttl = ttl;
        return this;
    }

    /**
     * Sets how long the cluster keeps the locks after the client's connection closes. This frees
     * the locks of a crashed process before the TTL expires, but the client also loses its locks
     * after an outage or a pause of this length. By default, only the TTL applies.
     *
     * @param grace the grace period, from 1 second to the {@linkplain #ttl TTL}, or zero for none
     * @return this builder
     * @throws IllegalArgumentException if the period is out of range; {@link #build()} compares it
     *     with the TTL
     */
    public LockdClientBuilder disconnectGrace(Duration grace) {
        if (!requireNonNull(grace, "disconnectGrace").isZero() && !isValidTtl(grace)) {
            throw new InvalidArgumentException(
                    "disconnectGrace must be zero or from 1 second to the TTL, not " + grace);
        }
        this.disconnectGrace = grace;
        return this;
    }

    /**
     * Sets how long a call waits for the cluster to respond, in addition to the time that it may
     * wait for a lock. The default is 10 seconds.
     *
     * @param timeout the request timeout
     * @return this builder
     * @throws IllegalArgumentException if the timeout is not positive
     */
    public LockdClientBuilder timeout(Duration timeout) {
        if (requireNonNull(timeout, "timeout").compareTo(Duration.ZERO) <= 0) {
            throw new InvalidArgumentException("timeout must be positive, not " + timeout);
        }
        this.timeout = timeout.compareTo(MAX_TIMEOUT) > 0 ? MAX_TIMEOUT : timeout;
        return this;
    }

    /**
     * Sets the name that operators and other clients see as the holder of this client's locks. It
     * is not used for authentication. The default is {@code LOCKD_IDENTITY}, or else
     * {@code host:pid}, with a random suffix in a container.
     *
     * @param identity the name, at most 1,024 bytes in UTF-8, or an empty string for the default
     * @return this builder
     * @throws IllegalArgumentException if the name is too long
     */
    public LockdClientBuilder identity(String identity) {
        this.identity = Arguments.text("identity", identity, Identity.MAX_NAME_SIZE);
        return this;
    }

    /**
     * Sets the application name that is shown beside the identity. The default is the file name of
     * the jar under {@code java -jar}, and otherwise the name of the main class.
     *
     * @param program the name, at most 256 bytes in UTF-8, or an empty string for the default
     * @return this builder
     * @throws IllegalArgumentException if the name is too long
     */
    public LockdClientBuilder program(String program) {
        this.program = Arguments.text("program", program, Identity.MAX_PROGRAM_SIZE);
        return this;
    }

    /**
     * Sets the kind of node to which the client moves if one is reachable. The default is
     * {@link NodePreference#LEADER}.
     *
     * @param preference the kind of node
     * @return this builder
     */
    public LockdClientBuilder prefer(NodePreference preference) {
        this.prefer = requireNonNull(preference, "preference");
        return this;
    }

    /**
     * Turns TLS on or off. By default, TLS is on if {@code LOCKD_TLS} is true, if an endpoint has a
     * TLS prefix, or if a CA file, a certificate file or a context is set.
     *
     * @param enabled whether to use TLS; false also ignores the TLS variables of the environment
     * @return this builder
     */
    public LockdClientBuilder tls(boolean enabled) {
        this.tls = enabled;
        return this;
    }

    /**
     * Turns TLS on with the application's context, for example to use a key store. The context
     * replaces the CA, certificate and key files, and the client never changes or reloads it.
     *
     * <p>The client enables host name verification on each connection. The JDK's verification
     * rejects names that contain an underscore. For such nodes, use {@link #caFile}, or set
     * {@link #serverName} to another name in their certificates.
     *
     * @param context an initialized context
     * @return this builder
     */
    public LockdClientBuilder sslContext(SSLContext context) {
        this.sslContext = requireNonNull(context, "sslContext");
        return this;
    }

    /**
     * Turns TLS on, and sets the CAs that verify the nodes. The default is {@code LOCKD_CACERT}, or
     * else the JVM's trust store.
     *
     * @param file a PEM file with one or more certificates
     * @return this builder
     */
    public LockdClientBuilder caFile(Path file) {
        this.caFile = requireNonNull(file, "caFile");
        return this;
    }

    /**
     * Turns TLS on, and sets the client certificate. The default is {@code LOCKD_CERT}.
     *
     * @param file a PEM file with the certificate, followed by any intermediate CAs; it may also
     *     contain the private key
     * @return this builder
     */
    public LockdClientBuilder certFile(Path file) {
        this.certFile = requireNonNull(file, "certFile");
        return this;
    }

    /**
     * Sets the private key of the client certificate. The default is {@code LOCKD_KEY}, or else the
     * {@linkplain #certFile certificate's file}.
     *
     * @param file a PEM file with an unencrypted RSA, EC or Ed25519 key in the format PKCS #8,
     *     PKCS #1 or SEC 1
     * @return this builder
     */
    public LockdClientBuilder keyFile(Path file) {
        this.keyFile = requireNonNull(file, "keyFile");
        return this;
    }

    /**
     * Sets the name to verify in the certificates of all nodes. It does not turn TLS on. The
     * default is {@code LOCKD_SERVER_NAME}, or else the host of each node's address.
     *
     * @param name a host name or an IP address, or an empty string for the default
     * @return this builder
     */
    public LockdClientBuilder serverName(String name) {
        this.serverName = requireNonNull(name, "serverName");
        return this;
    }

    /**
     * Sets the secret that authenticates the client under the cluster's access rules. To rotate it
     * without a restart, use {@link #credentialFile} instead.
     *
     * @param credential the secret, from 1 to 8,192 bytes in UTF-8; surrounding white space is
     *     ignored
     * @return this builder
     */
    public LockdClientBuilder credential(String credential) {
        this.credential = requireNonNull(credential, "credential");
        return this;
    }

    /**
     * Sets the file that contains the {@linkplain #credential credential}. The default is
     * {@code LOCKD_CREDENTIAL_FILE}, unless a credential is set.
     *
     * @param file a file that contains only the secret
     * @return this builder
     */
    public LockdClientBuilder credentialFile(Path file) {
        this.credentialFile = requireNonNull(file, "credentialFile");
        return this;
    }

    /**
     * Allows the {@linkplain #credential credential} to be sent beyond loopback without TLS. It
     * does not turn off TLS or the verification of certificates. The default is
     * {@code LOCKD_INSECURE}, or else false.
     *
     * @param allowed whether the credential may cross a network in plaintext
     * @return this builder
     */
    public LockdClientBuilder insecure(boolean allowed) {
        this.insecure = allowed;
        return this;
    }

    /**
     * Sets how the host names of nodes are resolved. The default is
     * {@link InetAddress#getAllByName}, which uses the JVM's DNS cache.
     *
     * @param resolver the resolver
     * @return this builder
     */
    public LockdClientBuilder resolver(HostResolver resolver) {
        this.resolver = requireNonNull(resolver, "resolver");
        return this;
    }

    /**
     * Connects the client to a tracing system. By default, requests carry no trace context.
     *
     * @param tracer the adapter for the tracing system
     * @return this builder
     */
    public LockdClientBuilder tracer(Tracer tracer) {
        this.tracer = requireNonNull(tracer, "tracer");
        return this;
    }

    /**
     * Sets the listener for changes of the session's state. It replaces any previous listener.
     *
     * @param listener receives each new state
     * @return this builder
     */
    public LockdClientBuilder sessionListener(Consumer<SessionState> listener) {
        this.sessionListener = requireNonNull(listener, "sessionListener");
        return this;
    }

    /**
     * Reads the environment and the configured files, and creates a client. It does not wait for a
     * connection.
     *
     * @return a new client, which the caller must close
     * @throws IllegalArgumentException if settings conflict, or if a setting, a variable or a file
     *     is invalid
     */
    public LockdClient build() {
        Function<Config, LockdClient> testNode = TestHook.router.apply(endpoints);
        if (testNode != null) {
            return testNode.apply(toConfig(Environment.of(Map.of())));
        }
        return new Client(toConfig(Environment.system()));
    }

    Config toConfig(Environment environment) {
        if (disconnectGrace.compareTo(ttl) > 0) {
            throw new InvalidArgumentException(
                    "disconnectGrace (" + disconnectGrace + ") must not be longer than ttl (" + ttl + ")");
        }
        EndpointList nodes = endpoints == null ? EndpointList.from(environment) : endpoints;
        SecuritySettings settings = new SecuritySettings(
                tls, sslContext, caFile, certFile, keyFile, serverName, credential, credentialFile, insecure);
        Security security = new Security(settings, nodes.requiresTls(), environment);
        return new Config(nodes.endpoints(), ttl, disconnectGrace, timeout, prefer,
                Identity.of(identity, program, environment), security, resolver, tracer, sessionListener);
    }

    private static boolean isValidTtl(Duration duration) {
        return duration.compareTo(MIN_TTL) >= 0 && duration.compareTo(MAX_TTL) <= 0;
    }
}
