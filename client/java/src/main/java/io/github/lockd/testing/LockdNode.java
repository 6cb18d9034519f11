package io.github.lockd.testing;

import io.github.lockd.Hold;
import io.github.lockd.LockdClient;
import io.github.lockd.LockdClientBuilder;
import io.github.lockd.NamedLock;
import java.time.Duration;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.UnaryOperator;

/**
 * A real lockd node that belongs to one test. It needs no test framework:
 *
 * <pre>{@code
 * try (LockdNode node = LockdNode.start()) {
 *     Hold hold = node.client().getLock("orders").acquire();
 *     node.lose("orders");
 *     assert !hold.isHeld();
 * }
 * }</pre>
 *
 * <p>The node is a process that listens on free ports of 127.0.0.1, keeps its state in memory and
 * cannot outlive the JVM. Any thread may call its methods. If that thread is interrupted, {@code
 * hold} and {@code lose} throw {@link IllegalStateException} and preserve the interrupt.
 *
 * <h2>Clients that the application creates</h2>
 *
 * <p>While a node is running, a new client without endpoints, such as that of {@link
 * LockdClient#create}, is redirected for good. Its TLS settings, its credential and the {@code
 * LOCKD_*} variables do not apply. It uses the node that the calling thread started, or else its
 * previous or the only running node, so it can serve several tests. Between tests, it acts as a
 * closed client. If the node is ambiguous, the call throws {@link IllegalStateException}.
 *
 * <p>Clients with other endpoints, clients that already exist and subprocesses are not redirected.
 */
public final class LockdNode implements AutoCloseable {
    private static final Duration LOSE_TIMEOUT = Duration.ofSeconds(10);
    /** The maximum, so that a pause in a debugger does not end the holds of the test. */
    private static final Duration OTHER_TTL = Duration.ofMinutes(10);

    private final OutageProxy proxy;
    private final NodeProcess process;
    private final ClientGroup proxied;
    private final ClientGroup direct;
    private final LockdClient client;
    private final LockdClient other;
    private final AtomicBoolean closed = new AtomicBoolean();

    private LockdNode(OutageProxy proxy, NodeProcess process) {
        this.proxy = proxy;
        this.process = process;
        int port = process.awaitPort();
        proxy.forwardTo(port);
        String address = OutageProxy.HOST + ":" + port;
        proxied = new ClientGroup(proxy.endpoint());
        direct = new ClientGroup(address);
        Router.add(proxied, direct);
        other = LockdClient.builder().endpoints(address).identity(Breaker.IDENTITY).ttl(OTHER_TTL).build();
        client = clientBuilder().build();
    }

    /**
     * Starts a node without any locks, and waits until it is ready. The executable is {@code
     * LOCKD_BINARY}, or else {@code lockd} on the {@code PATH}.
     *
     * @throws IllegalStateException if the executable is missing or fails
     */
    public static LockdNode start() {
        return start(System.getenv("LOCKD_BINARY"));
    }

    static LockdNode start(String binary) {
        OutageProxy proxy = new OutageProxy();
        NodeProcess process = null;
        try {
            // Clients also dial the address that a node advertises, so it must be the proxy's.
            process = new NodeProcess(binary, proxy.endpoint());
            return new LockdNode(proxy, process);
        } catch (RuntimeException e) {
            proxy.close();
            if (process != null) {
                process.close();
            }
            throw e;
        }
    }

    /** Returns the node's address as {@code host:port}. */
    public String endpoint() {
        return proxy.endpoint();
    }

    /** Returns a client for the code under test. Every call returns the same client. */
    public LockdClient client() {
        return client;
    }

    /**
     * Returns a builder of clients for the code under test, for example with a short timeout. They
     * ignore the {@code LOCKD_*} variables, and are closed with the node.
     */
    public LockdClientBuilder clientBuilder() {
        return LockdClient.builder().endpoints(endpoint());
    }

    /**
     * Returns the client behind {@link #hold}, which {@link #lose} and {@link #disconnect} do not
     * affect. Use it to compete for a semaphore or an election. Do not close it.
     */
    public LockdClient otherClient() {
        return other;
    }

    /**
     * Acquires a lock as {@linkplain #otherClient another client}, until the hold or the node is
     * closed.
     *
     * @throws io.github.lockd.NotAcquiredException if the lock is not free
     */
    public Hold hold(String name) {
        return hold(name, UnaryOperator.identity());
    }

    /**
     * Works like {@link #hold(String)}, with options such as {@code NamedLock::shared}. It waits
     * only if the options set a {@link NamedLock#maxWait}.
     */
    public Hold hold(String name, UnaryOperator<NamedLock> options) {
        checkOpen();
        try {
            return options.apply(other.getLock(name).maxWait(Duration.ZERO)).acquire();
        } catch (InterruptedException e) {
            throw interrupted("hold", e);
        }
    }

    /**
     * Waits until the code under test holds a lock, lease or leadership, and then breaks its holds
     * of that name. It also ends a minimum hold. If the lock is that of a finished job, the call
     * instead forgets the job's periods, so that the job can run again.
     *
     * <p>When the call returns, a holder in this JVM has lost the lock, and the node has freed it.
     * After {@link #disconnect}, the holder loses its whole session, as it would after its TTL.
     *
     * @throws AssertionError if the code under test does not hold the lock within 10 seconds
     */
    public void lose(String name) {
        lose(name, LOSE_TIMEOUT);
    }

    /** Works like {@link #lose(String)}, but waits for the given time. */
    public void lose(String name, Duration timeout) {
        checkOpen();
        try {
            new Breaker(other, proxied, proxy).lose(name, timeout);
        } catch (InterruptedException e) {
            throw interrupted("lose", e);
        }
    }

    /**
     * Makes the node unreachable for the code under test. As in a real outage, holds last for most
     * of their TTL, and requests wait for their timeout. Call {@link #lose} to end a hold sooner.
     */
    public void disconnect() {
        checkOpen();
        proxy.startOutage();
    }

    /** Ends an outage. Each client connects again at its next attempt. */
    public void reconnect() {
        checkOpen();
        proxy.endOutage();
    }

    /**
     * Closes the node's clients, which interrupts their tasks, and stops the node. It does not wait
     * for those tasks. It is idempotent.
     */
    @Override
    public void close() {
        if (closed.compareAndSet(false, true)) {
            try (process; proxy; direct; proxied) {
                Router.remove(proxied);
            }
        }
    }

    @Override
    public String toString() {
        return "LockdNode[" + endpoint() + "]";
    }

    private void checkOpen() {
        if (closed.get()) {
            throw new IllegalStateException("the test node has stopped");
        }
    }

    private static IllegalStateException interrupted(String call, InterruptedException cause) {
        Thread.currentThread().interrupt();
        return new IllegalStateException(call + " was interrupted", cause);
    }
}
