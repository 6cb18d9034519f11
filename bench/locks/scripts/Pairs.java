import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.lockd.LockdClient;
import io.github.lockd.NamedLock;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.function.Function;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;

/**
 * A worker that runs acquire-release pairs with the lockd client or with Curator.
 *
 * <p>worker.go defines its input and output. All durations in them are in nanoseconds. The worker
 * prints three stats: of the warmup, of a window with all threads, and of a window with one thread.
 */
public final class Pairs {
    private static final ObjectMapper JSON = new ObjectMapper();

    /** Acquires one lock, releases it, and waits until the release is complete. */
    private interface Pair {
        void run() throws Exception;
    }

    private Pairs() {}

    public static void main(String[] args) {
        try {
            BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
            run(JSON.readTree(input.readLine()));
        } catch (Exception e) {
            e.printStackTrace();
            System.exit(1); // the other threads would keep the process alive
        }
    }

    private static void run(JsonNode job) throws Exception {
        List<String> endpoints = new ArrayList<>();
        job.get("Endpoints").forEach(endpoint -> endpoints.add(endpoint.asText()));
        Duration ttl = Duration.ofNanos(job.get("TTL").asLong());
        Function<String, Pair> client = job.get("System").asText().startsWith("zookeeper")
                ? connectCurator(String.join(",", endpoints), ttl)
                : connectLockd(String.join(",", endpoints), ttl);
        List<Pair> all = new ArrayList<>();
        for (int i = 0; i < job.get("Goroutines").asInt(); i++) {
            all.add(client.apply(String.format(Locale.ROOT, "pairs/%010d", i)));
        }
        List<Pair> one = all.subList(0, 1);
        long warmup = job.get("Warmup").asLong();
        long window = job.get("Window").asLong();

        ExecutorService threads = Executors.newFixedThreadPool(all.size());
        System.out.println(JSON.writeValueAsString(measure(threads, all, warmup)));
        System.out.println(JSON.writeValueAsString(measure(threads, all, window)));
        measure(threads, one, warmup / 10); // a single thread takes some branches for the first time
        System.out.println(JSON.writeValueAsString(measure(threads, one, window)));
        threads.shutdown();
    }

    private static Function<String, Pair> connectLockd(String endpoints, Duration ttl) {
        LockdClient client = LockdClient.builder().endpoints(endpoints).ttl(ttl).build();
        return name -> {
            NamedLock lock = client.getLock(name);
            return () -> lock.acquire().close();
        };
    }

    private static Function<String, Pair> connectCurator(String endpoints, Duration ttl) {
        CuratorFramework client = CuratorFrameworkFactory.builder()
                .connectString(endpoints)
                .sessionTimeoutMs(Math.toIntExact(ttl.toMillis()))
                .retryPolicy(new ExponentialBackoffRetry(1000, 3))
                .ensembleTracker(false) // the tracker could move the client from the leader to a follower
                .dontUseContainerParents() // ZooKeeper deletes the containers of free locks every minute
                .build();
        client.start();
        return name -> {
            InterProcessMutex mutex = new InterProcessMutex(client, "/" + name);
            return () -> {
                mutex.acquire();
                mutex.release();
            };
        };
    }

    /** Runs one closed loop per lock, each with at least one pair, and returns the stats. */
    private static Map<String, Object> measure(ExecutorService threads, List<Pair> pairs, long duration)
            throws InterruptedException, ExecutionException {
        long cpuBefore = processCpuNanos();
        long start = System.nanoTime();
        List<Callable<Long>> loops = new ArrayList<>();
        for (Pair pair : pairs) {
            loops.add(() -> {
                long count = 0;
                do {
                    pair.run();
                    count++;
                } while (System.nanoTime() - start < duration);
                return count;
            });
        }
        List<Long> grants = new ArrayList<>();
        for (Future<Long> loop : threads.invokeAll(loops)) {
            grants.add(loop.get());
        }
        long window = System.nanoTime() - start;
        return Map.of("Window", window, "ClientCPU", processCpuNanos() - cpuBefore, "Grants", grants);
    }

    private static long processCpuNanos() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
    }
}
