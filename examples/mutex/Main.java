// Mutual exclusion: run a task under a lock, so that only one process runs it at a time.
//
//   LOCKD_ENDPOINTS=127.0.0.1:7400 java -cp lockd-client.jar examples/mutex/Main.java

import io.github.lockd.ClientClosedException;
import io.github.lockd.Hold;
import io.github.lockd.LockdClient;
import io.github.lockd.WorkResult.Outcome;

public class Main {
    public static void main(String[] args) throws InterruptedException {
        LockdClient client = LockdClient.create();
        // At exit or on SIGTERM, let the task finish, and then close the client.
        Runtime.getRuntime().addShutdownHook(new Thread(client::shutdown));
        try {
            client.getLock("orders/settle").withLock(Main::settle);
        } catch (ClientClosedException e) {
            // The shutdown has ended the wait for the lock.
        }
    }

    private static void settle(Hold hold) {
        System.out.println("holding orders/settle with token " + hold.token());
        Outcome previous = hold.previous().result().outcome();
        if (previous == Outcome.FAILED || previous == Outcome.INTERRUPTED) {
            System.out.println("the previous holder did not finish; its work may be incomplete");
        }
        for (int order = 1; order <= 3; order++) {
            hold.check(); // throws LockLostException before another client can acquire the lock
            System.out.println("settling order " + order + " with token " + hold.token());
        }
    }
}
