// Acquires one lock. It needs a local node: lockd serve --dev.

import io.github.lockd.LockdClient;

public class Main {
    public static void main(String[] args) throws InterruptedException {
        try (LockdClient client = LockdClient.create()) {
            client.getLock("jobs/nightly").withLock(hold -> System.out.println("token " + hold.token()));
        }
    }
}
