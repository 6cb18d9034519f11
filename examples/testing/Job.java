import io.github.lockd.LockdClient;
import java.util.Queue;

/** A job that stops when it loses its lock. */
final class Job {
    private Job() {}

    /** Settles and removes the orders. Throws LockLostException if the lock is lost first. */
    static void settle(Queue<Integer> orders) throws InterruptedException {
        try (LockdClient client = LockdClient.create()) {
            client.getLock("orders").withLock(hold -> {
                while (!orders.isEmpty()) {
                    Thread.sleep(100); // settle one order here; a loss interrupts the thread
                    orders.remove();
                }
            });
        }
    }
}
