package io.github.lockd.internal.net;

import io.github.lockd.internal.config.Config;
import io.github.lockd.internal.config.Endpoint;
import io.github.lockd.internal.config.Secrets;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.MalformedException;
import io.github.lockd.internal.wire.Message;
import io.github.lockd.internal.wire.Request;
import java.io.EOFException;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.SocketException;
import java.net.UnknownHostException;
import java.security.cert.CertificateException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashSet;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import javax.net.ssl.SSLException;

/** Makes one attempt to connect to an endpoint. Its methods block, and any thread may call them. */
final class Connector {
    /** The head start of each address of a host, as in RFC 8305, section 5. */
    static final long STAGGER = 250 * Clock.MILLISECOND;

    private static final long CONNECT_TIMEOUT = 5 * Clock.SECOND;
    private static final long LOAD_TIMEOUT = 30 * Clock.SECOND;
    /** A node that admits the clients of a failed node can take this long. */
    private static final long WELCOME_TIMEOUT = 30 * Clock.SECOND;

    private final Config config;
    private final Refreshed<Secrets> secrets;
    private final Map<String, Refreshed<List<InetAddress>>> hosts = new ConcurrentHashMap<>();

    Connector(Config config) {
        this.config = config;
        secrets = new Refreshed<>(config.security().current(), config.security()::load);
    }

    /** Returns whether an attempt can start without waiting for a name lookup. */
    boolean hasAddresses(Endpoint endpoint) {
        Refreshed<?> addresses = hosts.get(endpoint.host());
        return endpoint.isLiteral() || (addresses != null && addresses.hasValue());
    }

    /** Connects to the addresses of the endpoint in random order, until a node sends Welcome. */
    Greeted connect(Endpoint endpoint, Cluster.Id expected, boolean sessionless)
            throws IOException, InterruptedException {
        List<InetAddress> addresses = new ArrayList<>(resolve(endpoint));
        if (config.security().isLoopbackOnly()) {
            requireLoopback(endpoint, addresses);
        }
        Collections.shuffle(addresses);
        Secrets current = config.security().hasFiles() ? get(secrets, "read the files") : config.security().current();
        byte[] hello = Request.helloFrame(expected.cluster(), expected.incarnation(), agent(), current.credential(),
                sessionless);
        try {
            return race(addresses.stream().<Callable<Greeted>>map(ip -> () -> greet(
                    Connection.open(new InetSocketAddress(ip, endpoint.port()), CONNECT_TIMEOUT), endpoint, current,
                    hello)).iterator());
        } catch (Refusal refusal) {
            if (refusal.code() == Codes.UNAUTHENTICATED && isOutdated(current)) {
                throw new IOException("the credential has changed", refusal); // unlike a refusal, this is retried
            }
            throw refusal;
        }
    }

    /**
     * Removes the addresses beyond loopback, and throws if none remains. The failure is permanent
     * only for a configured endpoint. A client that reaches the cluster through a local proxy also
     * learns the nodes' own addresses, and must outlast a restart of that proxy.
     */
    private void requireLoopback(Endpoint endpoint, List<InetAddress> addresses) throws IOException {
        addresses.removeIf(ip -> !ip.isLoopbackAddress() && !ip.isAnyLocalAddress());
        if (addresses.isEmpty()) {
            String text = "a credential is not sent beyond loopback without TLS; configure TLS (LOCKD_CACERT or"
                    + " caFile), or set LOCKD_INSECURE=true to allow plaintext";
            throw config.endpoints().contains(endpoint) ? new Refusal(Codes.INVALID, text) : new IOException(text);
        }
    }

    /** Returns the first connection. Each attempt starts when another fails, or after a delay. */
    private static Greeted race(Iterator<Callable<Greeted>> attempts) throws IOException, InterruptedException {
        BlockingQueue<Attempt> finished = new LinkedBlockingQueue<>();
        Set<Attempt> running = new HashSet<>();
        Throwable failure = new UnknownHostException("the host has no address");
        try {
            while (attempts.hasNext() || !running.isEmpty()) {
                if (attempts.hasNext()) {
                    running.add(Attempt.start(attempts.next(), finished::add));
                }
                Attempt attempt = finished.poll(STAGGER, TimeUnit.NANOSECONDS);
                try {
                    if (running.remove(attempt)) {
                        return attempt.result();
                    }
                } catch (ExecutionException e) {
                    failure = failure instanceof Refusal ? failure : e.getCause();
                }
            }
        } finally {
            running.forEach(Attempt::abandon);
        }
        throw failure instanceof IOException known ? known : new IOException(failure.getMessage(), failure);
    }

    /** Returns whether a credential was replaced, or stood in for a slow file. */
    private boolean isOutdated(Secrets used) throws InterruptedException {
        try {
            return !Arrays.equals(used.credential(), secrets.getLatest(CONNECT_TIMEOUT).credential());
        } catch (ExecutionException | TimeoutException e) {
            return false;
        }
    }

    private Greeted greet(Connection connection, Endpoint endpoint, Secrets secrets, byte[] hello)
            throws IOException, InterruptedException {
        try {
            if (secrets.usesTls()) {
                connection.startTls(secrets.newEngine(endpoint));
            }
            connection.send(hello);
            long start = Clock.now();
            Message response = connection.receive(WELCOME_TIMEOUT);
            if (response instanceof Message.Welcome welcome) {
                return new Greeted(connection, welcome, Clock.now() - start);
            }
            throw response instanceof Message.Goodbye goodbye
                    ? new Refusal(goodbye.code(), goodbye.text()) : new MalformedException("expected Welcome");
        } catch (IOException | InterruptedException | RuntimeException e) {
            connection.close();
            boolean isAlert = e instanceof SSLException && !(e.getCause() instanceof CertificateException);
            if (isAlert || e instanceof EOFException || e instanceof SocketException) {
                throw new IOException(e.getMessage() + config.security().rejectionHint(), e);
            }
            throw e;
        }
    }

    private List<InetAddress> resolve(Endpoint endpoint) throws IOException, InterruptedException {
        if (endpoint.isLiteral()) {
            return List.of(InetAddress.getByName(endpoint.host()));
        }
        Refreshed<List<InetAddress>> addresses = hosts.computeIfAbsent(endpoint.host(),
                host -> new Refreshed<>(null, () -> List.of(config.resolver().resolve(host))));
        return get(addresses, "resolve the host name");
    }

    private static <T> T get(Refreshed<T> value, String action) throws IOException, InterruptedException {
        try {
            return value.get(LOAD_TIMEOUT);
        } catch (ExecutionException e) {
            throw new IOException(action + ": " + e.getCause().getMessage(), e.getCause());
        } catch (TimeoutException e) {
            throw new IOException(action + ": timed out", e);
        }
    }

    private static String agent() {
        return "lockd-java/" + Objects.toString(Connector.class.getPackage().getImplementationVersion(), "dev");
    }

    /** Reports that a node responded to Hello with Goodbye, or that Hello must not be sent. */
    static final class Refusal extends IOException {
        private static final long serialVersionUID = 1L;

        private final int code;

        Refusal(int code, String text) {
            super(text);
            this.code = code;
        }

        int code() {
            return code;
        }
    }
}
