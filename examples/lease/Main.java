// Leases: one process acquires a lease and exits, and a later process takes it over.
//
//   export LOCKD_ENDPOINTS=127.0.0.1:7400
//   java -cp lockd-client.jar examples/lease/Main.java begin > lease.txt
//   java -cp lockd-client.jar examples/lease/Main.java finish "$(cat lease.txt)"

import io.github.lockd.Lease;
import io.github.lockd.LeaseRef;
import io.github.lockd.LockdClient;
import java.time.Duration;

public class Main {
    public static void main(String[] args) throws InterruptedException {
        if (args.length == 1 && args[0].equals("begin")) {
            begin();
        } else if (args.length == 2 && args[0].equals("finish")) {
            finish(LeaseRef.parse(args[1]));
        } else {
            System.err.println("usage: Main.java begin | finish REFERENCE");
            System.exit(2);
        }
    }

    private static void begin() throws InterruptedException {
        try (LockdClient client = LockdClient.create()) {
            // The lease is not closed, because it has to outlive this process.
            Lease lease = client.getLock("import/2026").lease(Duration.ofMinutes(10));
            System.out.println(lease.ref().encode());
        }
    }

    /** Takes over the lease, which invalidates the reference. After SIGTERM, the lease expires. */
    private static void finish(LeaseRef ref) throws InterruptedException {
        try (LockdClient client = LockdClient.create();
                Lease lease = client.takeLease(ref, Duration.ofMinutes(1))) {
            System.out.println("finishing with token " + lease.token());
        }
    }
}
