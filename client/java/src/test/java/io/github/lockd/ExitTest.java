package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.io.IOException;
import java.lang.ref.Reference;
import java.lang.ref.WeakReference;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Path;
import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Tests that a JVM frees its locks when it has exited, and not before. */
@ExtendWith(LockdExtension.class)
class ExitTest {
    private Process child;

    @AfterEach
    void stopChild() {
        child.destroyForcibly();
    }

    @ParameterizedTest
    @CsvSource({"return,UNKNOWN", "background,SUCCEEDED", "exit-with-hook,INTERRUPTED", "close,UNKNOWN"})
    void exitFreesTheLock(String mode, WorkResult.Outcome outcome, LockdNode node) throws Exception {
        start(node, mode);
        assertEquals(0, child.waitFor());
        assertEquals(outcome, Fixtures.previousOutcome(node, "a"));
    }

    @Test
    void exitWithoutAHookLeavesTheLockToExpire(LockdNode node) throws Exception {
        start(node, "fan-out");
        assertEquals(0, child.waitFor());
        Fixtures.assertKept(node, "a");
    }

    /** Behind the test node's proxy, a disconnect does not prove that the JVM has halted. */
    @Test
    void workThatOutlastsAHookKeepsItsLockBehindAProxy(LockdNode node) throws Exception {
        start(node, "overdue");
        assertEquals(0, child.waitFor());
        Fixtures.assertKept(node, "a");
    }

    @Test
    void closeInAHookKeepsAHandleUntilTheEnd(LockdNode node) throws Exception {
        start(node, "closing-hook");
        assertEquals("held: false", child.inputReader().readLine());
        Fixtures.assertKept(node, "a");
        child.getOutputStream().close();
        assertEquals(WorkResult.Outcome.FAILED, Fixtures.previousOutcome(node, "a"));
    }

    @Test
    void holdStaysValidForAHookOfTheApplication(LockdNode node) throws Exception {
        start(node, "working-hook");
        assertEquals("held: true", child.inputReader().readLine());
    }

    @Test
    void closedAndParkedClientsLeaveNothingInTheJvm(LockdNode node) throws Exception {
        start(node, "unload");
        assertEquals("threads: []", child.inputReader().readLine());
        assertEquals("unloaded: true", child.inputReader().readLine());
        assertEquals(0, child.waitFor());
    }

    private void start(LockdNode node, String mode) throws IOException {
        child = new ProcessBuilder(Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData",
                "-XX:SoftRefLRUPolicyMSPerMB=0", "-cp", // the JDK caches method handles softly
                System.getProperty("java.class.path"), Child.class.getName(), node.endpoint(), mode)
                .redirectError(ProcessBuilder.Redirect.INHERIT).start();
    }

    /** Uses each kind of thread and thread-local value, and closes a client with an open handle. */
    public static final class Application {
        private Application() {}

        public static void run(String endpoint) throws Exception {
            LockdClientBuilder builder = LockdClient.builder().endpoints(endpoint).sessionListener(state -> {});
            try (LockdClient client = builder.build(); LockdClient parked = builder.build()) {
                client.watch(Watch.lock("a"));
                FencedLock view = client.getLock("a").asLock();
                view.lock();
                view.unlock();
                client.getLock("a").withLock(Hold::check);
                parked.getLock("a").acquireAsync().join();
            }
        }
    }

    /** Exits while its client is open and an idle thread is alive. */
    static final class Child {
        private Child() {}

        public static void main(String[] args) throws Exception {
            Thread idle = new Thread(() -> new CompletableFuture<>().join());
            idle.setDaemon(true);
            idle.start();
            LockdClient client =
                    LockdClient.builder().endpoints(args[0]).ttl(Fixtures.LONG).timeout(Fixtures.LONG).build();
            NamedLock lock = client.getLock("a");
            switch (args[1]) {
                case "return" -> {
                    addHook(Executors.callable(client::close));
                    client.watch(Watch.lock("a"));
                    lock.acquireAsync().join();
                }
                case "close" -> {
                    addHook(() -> client.shutdown(Duration.ZERO)); // the proxy's window must not decide the result
                    lock.acquireAsync().join();
                    client.close();
                }
                case "overdue" -> {
                    addHook(() -> client.shutdown(Duration.ZERO));
                    lock.callWithLock(hold -> new CompletableFuture<>());
                }
                case "unload" -> unload(client, args[0]);
                case "background" -> lock.backgroundRelease().withLock(hold -> {});
                case "fan-out" -> lock.withLock(hold -> CompletableFuture.runAsync(() -> System.exit(0)).get());
                case "exit-with-hook" -> {
                    addHook(() -> client.shutdown(Fixtures.LONG));
                    client.getLock("handle").acquire();
                    lock.withLock(hold -> System.exit(0));
                }
                default -> useInHook(client, lock.acquire(), args[1].equals("closing-hook"));
            }
        }

        /** Runs {@link Application} as a servlet container does. */
        private static void unload(LockdClient unused, String endpoint) throws Exception {
            unused.close();
            Reference<?> loader = deploy(endpoint);
            deploy(endpoint); // JDK 17 retains the last class loader that has used a record's methods
            System.out.println("threads: " + Thread.getAllStackTraces().keySet().stream().map(Thread::getName)
                    .filter(name -> name.startsWith("lockd")).toList());
            for (int i = 0; i < 100 && loader.get() != null; i++) {
                System.gc();
                Thread.sleep(100);
            }
            System.out.println("unloaded: " + (loader.get() == null));
        }

        private static Reference<?> deploy(String endpoint) throws Exception {
            URL[] path = {Application.class.getProtectionDomain().getCodeSource().getLocation()};
            try (URLClassLoader loader = new URLClassLoader(path, ClassLoader.getPlatformClassLoader())) {
                loader.loadClass(Application.class.getName()).getMethod("run", String.class).invoke(null, endpoint);
                return new WeakReference<>(loader);
            }
        }

        private static void useInHook(LockdClient client, Hold hold, boolean closes) {
            hold.setResult(WorkResult.of(WorkResult.Outcome.FAILED));
            addHook(() -> {
                if (closes) {
                    client.close();
                }
                System.out.println("held: " + !hold.awaitEnd(Fixtures.SHORT));
                return System.in.read();
            });
        }

        private static void addHook(Callable<?> action) {
            Runtime.getRuntime().addShutdownHook(TestThreads.factory().newThread(new FutureTask<>(action)));
        }
    }
}
