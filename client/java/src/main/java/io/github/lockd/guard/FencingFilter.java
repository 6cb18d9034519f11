package io.github.lockd.guard;

import com.sun.net.httpserver.Filter;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpHandler;
import java.io.IOException;
import java.net.HttpURLConnection;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Objects;
import java.util.function.Function;

/**
 * A filter for the JDK's HTTP server that passes on only the requests with an admitted token. Only
 * this class requires the module {@code jdk.httpserver}.
 *
 * <pre>{@code
 * var fencing = FencingFilter.serial(new Gate(client),
 *         exchange -> exchange.getRequestURI().getPath().substring(1));
 * server.createContext("/accounts/", accounts).getFilters().add(fencing);
 * }</pre>
 *
 * <p>The filter responds with the {@linkplain FencingException#httpStatus status} of a {@link
 * FencingException}, also if the handler throws one before it has sent the response headers.
 *
 * <p>If the context has an {@code Authenticator}, {@linkplain #wrap wrap} the handler instead.
 */
@SuppressWarnings("exports") // An application that uses this class reads jdk.httpserver itself.
public final class FencingFilter extends Filter {
    private static final int NO_BODY = -1;
    private static final int NO_RESPONSE = -1;

    private final Guard guard;

    private FencingFilter(Guard guard) {
        this.guard = guard;
    }

    /**
     * Returns a filter that runs the requests for each resource one at a time, as {@link
     * Gate#enter} does. The handler must finish its writes before it returns.
     *
     * <p>Set the system properties {@code sun.net.httpserver.maxReqTime} and {@code maxRspTime}.
     * Otherwise a client that stalls during a request blocks the other clients of that resource.
     *
     * @param resource returns the name of the lock that protects a request
     */
    public static FencingFilter serial(Gate gate, Function<? super HttpExchange, String> resource) {
        Objects.requireNonNull(gate, "gate");
        Objects.requireNonNull(resource, "resource");
        return new FencingFilter((token, exchange, chain) -> {
            Gate.Permit permit = gate.enter(resource.apply(exchange), token);
            try (permit) {
                chain.doFilter(exchange);
            }
        });
    }

    /**
     * Returns a filter that runs the requests that {@link Gate#admit} accepts concurrently. The
     * handler must check the token again when it writes.
     *
     * @param resource returns the name of the lock that protects a request
     */
    public static FencingFilter concurrent(Gate gate, Function<? super HttpExchange, String> resource) {
        Objects.requireNonNull(gate, "gate");
        Objects.requireNonNull(resource, "resource");
        return new FencingFilter((token, exchange, chain) -> {
            gate.admit(resource.apply(exchange), token);
            chain.doFilter(exchange);
        });
    }

    /** Returns a filter that runs the requests that {@link Holders#admit} accepts concurrently. */
    public static FencingFilter concurrent(Holders holders) {
        Objects.requireNonNull(holders, "holders");
        return new FencingFilter((token, exchange, chain) -> {
            holders.admit(token);
            chain.doFilter(exchange);
        });
    }

    /** Returns a handler that applies this filter after the context's {@code Authenticator}. */
    public HttpHandler wrap(HttpHandler handler) {
        Objects.requireNonNull(handler, "handler");
        return exchange -> apply(exchange, new Chain(List.of(), handler));
    }

    /**
     * Guards a request. It responds with 500 if the context has an {@code Authenticator}, which
     * runs after the filters. An anonymous request could otherwise raise the fence or occupy the
     * resource.
     */
    @Override
    public void doFilter(HttpExchange exchange, Chain chain) throws IOException {
        if (exchange.getHttpContext().getAuthenticator() != null) {
            reject(exchange, HttpURLConnection.HTTP_INTERNAL_ERROR,
                    "cannot check a token before authentication: use FencingFilter.wrap");
            return;
        }
        apply(exchange, chain);
    }

    private void apply(HttpExchange exchange, Chain chain) throws IOException {
        try {
            guard.serve(FencingToken.fromHeaders(exchange.getRequestHeaders()::getFirst), exchange, chain);
        } catch (FencingException e) {
            if (exchange.getResponseCode() != NO_RESPONSE) {
                throw e;
            }
            reject(exchange, e.httpStatus(), e.getMessage());
        }
    }

    @Override
    public String description() {
        return "Rejects requests without a valid lockd fencing token";
    }

    private static void reject(HttpExchange exchange, int status, String message) throws IOException {
        byte[] body = (message + "\n").getBytes(StandardCharsets.UTF_8);
        exchange.getResponseHeaders().set("Content-Type", "text/plain; charset=utf-8");
        exchange.getResponseHeaders().set("X-Content-Type-Options", "nosniff");
        // On an interrupted thread, a write would close the connection.
        boolean interrupted = Thread.interrupted();
        try (exchange) {
            if (exchange.getRequestMethod().equals("HEAD")) {
                exchange.sendResponseHeaders(status, NO_BODY);
            } else {
                exchange.sendResponseHeaders(status, body.length);
                exchange.getResponseBody().write(body);
            }
        } finally {
            if (interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** Checks a token, and continues the chain if the token is admitted. */
    private interface Guard {
        void serve(FencingToken token, HttpExchange exchange, Chain chain) throws IOException;
    }
}
