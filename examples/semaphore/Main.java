// Semaphore: allow at most three processes to use a license at the same time.
//
//   LOCKD_ENDPOINTS=127.0.0.1:7400 java -cp lockd-client.jar examples/semaphore/Main.java

import io.github.lockd.ClientClosedException;
import io.github.lockd.LockdClient;
import io.github.lockd.NamedLock;
import io.github.lockd.NotAcquiredException;
import java.time.Duration;

public class Main {
    public static void main(String[] args) throws InterruptedException {
        LockdClient client = LockdClient.create();
        // At exit or on SIGTERM, let the task finish, and then close the client.
        Runtime.getRuntime().addShutdownHook(new Thread(client::shutdown));
        NamedLock licenses = client.getSemaphore("licenses/render", 3).timeout(Duration.ofSeconds(30));
        try {
            licenses.withLock(license -> System.out.println("rendering in slot " + license.slot().orElseThrow()));
        } catch (NotAcquiredException e) {
            System.err.println("no license became available within 30 seconds");
            System.exit(1);
        } catch (ClientClosedException e) {
            // The shutdown has ended the wait for a license.
        }
    }
}
