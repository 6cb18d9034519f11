package io.github.lockd.testing;

import io.github.lockd.LockdClient;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ExtensionContext.Namespace;
import org.junit.jupiter.api.extension.ExtensionContext.Store.CloseableResource;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolutionException;
import org.junit.jupiter.api.extension.ParameterResolver;

/**
 * A JUnit 5 extension that runs an empty {@link LockdNode} for each test.
 *
 * <pre>{@code
 * @ExtendWith(LockdExtension.class)
 * class ReportTest {
 *     @Test
 *     void skipsWhileAnotherReplicaRuns(LockdNode node, LockdClient client) {
 *         node.hold("jobs/report");
 *         assertFalse(new Report(client).run());
 *     }
 * }
 * }</pre>
 *
 * <p>The node starts before the {@code @BeforeEach} methods and stops after the {@code @AfterEach}
 * methods. Those methods and the test can declare parameters of the types {@link LockdNode} and
 * {@link LockdClient}. Tests can run in parallel.
 */
@SuppressWarnings("exports") // JUnit is optional, and only its users load this class
public final class LockdExtension implements BeforeEachCallback, ParameterResolver {
    private static final Namespace NAMESPACE = Namespace.create(LockdExtension.class);

    /** Creates the extension. JUnit calls this constructor. */
    public LockdExtension() {}

    @Override
    public void beforeEach(ExtensionContext context) {
        nodeOf(context);
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        Class<?> type = parameter.getParameter().getType();
        return type == LockdNode.class || type == LockdClient.class;
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        Class<?> type = parameter.getParameter().getType();
        if (context.getTestMethod().isEmpty()) {
            throw new ParameterResolutionException("each test has its own node, so only test, @BeforeEach and"
                    + " @AfterEach methods can take a " + type.getSimpleName());
        }
        LockdNode node = nodeOf(context);
        return type == LockdNode.class ? node : node.client();
    }

    private static LockdNode nodeOf(ExtensionContext context) {
        return context.getStore(NAMESPACE)
                .getOrComputeIfAbsent(StoredNode.class, key -> new StoredNode(LockdNode.start()), StoredNode.class)
                .node();
    }

    /** Makes JUnit close a node. Since JUnit 5.13, a stored value should be AutoCloseable. */
    private record StoredNode(LockdNode node) implements CloseableResource, AutoCloseable {
        @Override
        public void close() {
            node.close();
        }
    }
}
