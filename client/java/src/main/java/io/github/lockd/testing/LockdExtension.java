package io.github.lockd.testing;

import io.github.lockd.LockdClient;
import java.lang.reflect.Constructor;
import java.lang.reflect.Method;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ExtensionContext.Namespace;
import org.junit.jupiter.api.extension.ExtensionContext.Store.CloseableResource;
import org.junit.jupiter.api.extension.InvocationInterceptor;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolutionException;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.jupiter.api.extension.ReflectiveInvocationContext;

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
 *
 * <p>In the same methods, {@link LockdClient#create} returns a client of the test's node. In field
 * initializers, constructors, {@code @BeforeAll} and {@code @AfterAll} methods, it throws {@link
 * IllegalStateException}. So it does on another thread while several tests are running.
 *
 * <p>If the client's jar is on the module path, it must be able to read JUnit. Pass {@code
 * --add-reads io.github.lockd=org.junit.jupiter.api} to the JVM, or {@code ALL-UNNAMED} as the
 * target if JUnit is on the class path.
 */
@SuppressWarnings("exports") // JUnit is optional, and only its users load this class
public final class LockdExtension implements BeforeEachCallback, InvocationInterceptor, ParameterResolver {
    private static final Namespace NAMESPACE = Namespace.create(LockdExtension.class);

    /** Creates the extension. JUnit calls this constructor. */
    public LockdExtension() {
        Router.install();
    }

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

    @Override
    public <T> T interceptTestClassConstructor(Invocation<T> invocation,
            ReflectiveInvocationContext<Constructor<T>> constructor, ExtensionContext context) throws Throwable {
        return proceedOutsideTest(invocation);
    }

    @Override
    public void interceptBeforeAllMethod(Invocation<Void> invocation, ReflectiveInvocationContext<Method> method,
            ExtensionContext context) throws Throwable {
        proceedOutsideTest(invocation);
    }

    @Override
    public void interceptAfterAllMethod(Invocation<Void> invocation, ReflectiveInvocationContext<Method> method,
            ExtensionContext context) throws Throwable {
        proceedOutsideTest(invocation);
    }

    /** Keeps an invocation from using the node of a test that is running in parallel. */
    private static <T> T proceedOutsideTest(Invocation<T> invocation) throws Throwable {
        Router.OUTSIDE_TEST.set(true);
        try {
            return invocation.proceed();
        } finally {
            Router.OUTSIDE_TEST.remove();
        }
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
