package io.github.lockd.guard;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.sun.net.httpserver.Authenticator;
import com.sun.net.httpserver.Filter;
import com.sun.net.httpserver.HttpContext;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpHandler;
import com.sun.net.httpserver.HttpPrincipal;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

class FencingFilterTest {
    private static final HttpHandler OK = exchange -> {
        exchange.sendResponseHeaders(204, -1);
        exchange.close();
    };

    private final Gate gate = new Gate(FakeCluster.ALL_VALID.client());
    private final FencingFilter serial = FencingFilter.serial(gate, exchange -> "a");
    private HttpServer server;

    @BeforeEach
    void startServer() throws IOException {
        server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        server.start();
    }

    @AfterEach
    void stopServer() {
        server.stop(0);
    }

    private HttpContext serve(Filter filter, HttpHandler handler) {
        HttpContext context = server.createContext("/", handler);
        context.getFilters().add(filter);
        return context;
    }

    private HttpURLConnection request(String method, String token) throws IOException {
        URI uri = URI.create("http://127.0.0.1:" + server.getAddress().getPort() + "/");
        HttpURLConnection connection = (HttpURLConnection) uri.toURL().openConnection(Proxy.NO_PROXY);
        connection.setRequestMethod(method);
        connection.setRequestProperty("Connection", "close");
        connection.setRequestProperty("lockd-token", token);
        return connection;
    }

    private int status(String token) throws IOException {
        return request("GET", token).getResponseCode();
    }

    @Test
    void respondsWithTheStatusAndTheMessage() throws IOException {
        serve(serial, OK);
        assertEquals(428, status(""));
        assertEquals(400, status("x"));
        assertEquals(204, status("10"));
        assertEquals(412, request("HEAD", "9").getResponseCode());
        HttpURLConnection stale = request("GET", "9");
        assertEquals(412, stale.getResponseCode());
        assertEquals("text/plain; charset=utf-8", stale.getContentType());
        assertEquals("nosniff", stale.getHeaderField("X-Content-Type-Options"));
        assertEquals("stale token: 9 is below the fence of \"a\" (10)\n",
                new String(stale.getErrorStream().readAllBytes(), StandardCharsets.UTF_8));
    }

    @Test
    void serialFilterOccupiesTheResource() throws IOException {
        serve(serial, exchange -> {
            gate.enter("a", FencingToken.of(1), Duration.ZERO).close();
            OK.handle(exchange);
        });
        assertEquals(503, status("1"));
    }

    @Test
    void failedHandlerFreesTheResource() {
        serve(serial, exchange -> {
            throw new IOException("disk full");
        });
        assertThrows(IOException.class, () -> status("1"));
        gate.enter("a", FencingToken.of(1), Duration.ZERO).close();
    }

    @Test
    void concurrentFilterDoesNotWait() throws IOException {
        serve(FencingFilter.concurrent(gate, exchange -> "a"), OK);
        Gate.Permit permit = gate.enter("a", FencingToken.of(1));
        try (permit) {
            assertEquals(204, status("3"));
            assertEquals(412, status("2"));
        }
    }

    @Test
    void respondsOnAnInterruptedThread() throws IOException {
        HttpContext context = serve(Filter.afterHandler("clear", exchange -> Thread.interrupted()), OK);
        context.getFilters().add(Filter.beforeHandler("interrupt", exchange -> Thread.currentThread().interrupt()));
        context.getFilters().add(serial);
        assertEquals(503, status("1"));
    }

    @Test
    void anonymousRequestCannotRaiseTheFence() throws IOException {
        HttpContext context = serve(serial, OK);
        context.setAuthenticator(new Authenticator() {
            @Override
            public Result authenticate(HttpExchange exchange) {
                boolean known = exchange.getRequestMethod().equals("GET");
                return known ? new Success(new HttpPrincipal("user", "realm")) : new Failure(403);
            }
        });
        assertEquals(500, request("DELETE", "100").getResponseCode());

        server.removeContext(context);
        server.createContext("/", serial.wrap(OK)).setAuthenticator(context.getAuthenticator());
        assertEquals(403, request("DELETE", "100").getResponseCode());
        assertEquals(204, status("2"));
        assertEquals(412, status("1"));
    }
}
