package io.github.lockd.internal.config;

import io.github.lockd.HostResolver;
import io.github.lockd.NodePreference;
import io.github.lockd.SessionState;
import io.github.lockd.Tracer;
import java.time.Duration;
import java.util.List;
import java.util.function.Consumer;

/**
 * The validated settings of a client.
 *
 * @param endpoints the configured nodes; not empty, and without duplicates
 * @param ttl the TTL of a session
 * @param grace the disconnect grace period, at most {@code ttl}; zero if there is none
 * @param timeout the request timeout; positive, and at most 100 years
 * @param prefer the kind of node to connect to
 * @param identity the description of the client for operators
 * @param security the TLS settings and the credential
 * @param resolver the resolver of host names; never null
 * @param tracer the tracer, or null
 * @param sessionListener the listener for changes of the session's state, or null
 */
public record Config(
        List<Endpoint> endpoints,
        Duration ttl,
        Duration grace,
        Duration timeout,
        NodePreference prefer,
        Identity identity,
        Security security,
        HostResolver resolver,
        Tracer tracer,
        Consumer<SessionState> sessionListener) {}
