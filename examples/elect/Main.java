// Leader election: keep one replica active. Start several copies, then kill the leader.
//
//   LOCKD_ENDPOINTS=127.0.0.1:7400 java -cp lockd-client.jar examples/elect/Main.java worker-a

import io.github.lockd.Election;
import io.github.lockd.LockdClient;
import io.github.lockd.Value;

public class Main {
    public static void main(String[] args) throws InterruptedException {
        String name = args.length > 0 ? args[0] : "worker";
        LockdClient client = LockdClient.builder().identity(name).build();
        // On SIGTERM or Ctrl-C, resign so that a standby takes over.
        Runtime.getRuntime().addShutdownHook(new Thread(client::shutdown));
        Election election = client.getElection("scheduler").value(Value.of(name + ".example.org:8080"));
        election.lead(term -> {
            System.out.println(name + " is the leader, token " + term.token());
            term.onLoss().thenAccept(loss -> System.out.println(name + " lost leadership: " + loss.getMessage()));
            schedule(term.token());
        });
    }

    /** Placeholder for the leader's work. It is interrupted before another replica is elected. */
    private static void schedule(long token) throws InterruptedException {
        while (true) {
            Thread.sleep(1000);
            System.out.println("scheduling with token " + token);
        }
    }
}
