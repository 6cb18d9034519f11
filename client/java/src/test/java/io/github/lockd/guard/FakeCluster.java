package io.github.lockd.guard;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.lockd.LockdClient;
import io.github.lockd.TokenStatus;
import java.lang.reflect.Proxy;
import java.util.concurrent.CompletableFuture;

/** The responses of a cluster to {@link LockdClient#checkTokenAsync}. */
interface FakeCluster {
    /** Confirms every token, as late responses can, so that only the fence rejects one. */
    FakeCluster ALL_VALID = (name, token) -> CompletableFuture.completedFuture(TokenStatus.VALID);

    CompletableFuture<TokenStatus> check(String name, long token);

    default LockdClient client() {
        return (LockdClient) Proxy.newProxyInstance(
                LockdClient.class.getClassLoader(), new Class<?>[] {LockdClient.class}, (proxy, method, args) -> {
                    assertEquals("checkTokenAsync", method.getName());
                    return check((String) args[0], (Long) args[1]);
                });
    }
}
