// Semaphore: allow at most three processes to use a license at the same time.
//
//   LOCKD_ENDPOINTS=127.0.0.1:7400 java -cp lockd-client.jar examples/semaphore/Main.java

import io.github.lockd.LockdClient;
import io.github.lockd.NamedLock;
import io.github.lockd.NotAcquiredException;
import java.time.Duration;

public class Main {
    public static void main(String[] args) throws InterruptedException {
        try (LockdClient client = LockdClient.create()) {
            // On SIGTERM, interrupt the task and release the slot.
            Runtime.getRuntime().addShutdownHook(new Thread(client::close));
            NamedLock licenses = client.getSemaphore("licenses/render", 3).maxWait(Duration.ofSeconds(30));
            licenses.withLock(license -> System.out.println("rendering in slot " + license.slot().orElseThrow()));
        } catch (NotAcquiredException e) {
            System.err.println("no license became available within 30 seconds");
            System.exit(1);
        }
    }
}
