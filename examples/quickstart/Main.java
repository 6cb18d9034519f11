// Acquires one lock. It needs a local node: lockd serve --dev.

import io.github.lockd.ClientClosedException;
import io.github.lockd.LockdClient;

public class Main {
    public static void main(String[] args) throws InterruptedException {
        LockdClient client = LockdClient.create();
        // At exit or on SIGTERM, let the task finish, and then close the client.
        Runtime.getRuntime().addShutdownHook(new Thread(client::shutdown));
        try {
            client.getLock("jobs/nightly").withLock(hold -> System.out.println("token " + hold.token()));
        } catch (ClientClosedException e) {
            // The shutdown has ended the wait for the lock.
        }
    }
}
