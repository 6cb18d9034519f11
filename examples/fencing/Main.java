// Fencing: a store rejects the write of a holder that lost its lock during a pause.
//
//   LOCKD_ENDPOINTS=127.0.0.1:7400 java -cp lockd-client.jar examples/fencing/Main.java

import io.github.lockd.Hold;
import io.github.lockd.LockdClient;

public class Main {
    public static void main(String[] args) throws InterruptedException {
        Store store = new Store();
        LockdClient client = LockdClient.create();
        Runtime.getRuntime().addShutdownHook(new Thread(client::shutdown));

        Hold first = client.getLock("ledger").acquire();
        // The hold ends with this block, which simulates expiry during a long pause.
        try (first) {
            System.out.println("first holder, token " + first.token() + ": " + store.put("first", first));
        }

        try (Hold second = client.getLock("ledger").acquire()) {
            System.out.println("second holder, token " + second.token() + ": " + store.put("second", second));
            System.out.println("first holder again: " + store.put("too late", first));
            System.out.println("first token is " + client.checkToken("ledger", first.token()));
        }
    }

    /** A resource that rejects tokens below the highest floor it has received. */
    private static final class Store {
        private long fence;
        private String value = "";

        /** Checks the token and writes atomically. A database would use a single statement. */
        synchronized String put(String newValue, Hold hold) {
            if (hold.token() < fence) {
                return "rejected";
            }
            fence = Math.max(fence, hold.floor());
            value = newValue;
            return "stored";
        }
    }
}
