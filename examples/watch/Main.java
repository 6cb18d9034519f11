// Watch: track the worker of each job from the current state and subsequent events.
//
//   LOCKD_ENDPOINTS=127.0.0.1:7400 java -cp lockd-client.jar examples/watch/Main.java jobs/

import io.github.lockd.EventStream;
import io.github.lockd.LockEvent;
import io.github.lockd.LockdClient;
import io.github.lockd.Watch;
import java.util.HashMap;
import java.util.Map;

public class Main {
    private final Map<String, String> workers = new HashMap<>(); // keyed by job name
    private boolean complete;

    public static void main(String[] args) throws InterruptedException {
        String prefix = args.length > 0 ? args[0] : "jobs/";
        Main jobs = new Main();
        try (LockdClient client = LockdClient.create();
                EventStream<LockEvent> events = client.watch(Watch.prefix(prefix).withCurrentState())) {
            while (true) {
                jobs.update(events.take());
            }
        }
    }

    private void update(LockEvent event) {
        switch (event.kind()) {
            // A resync precedes the full state, at startup and after missed events.
            case RESYNC -> {
                workers.clear();
                complete = false;
            }
            case CURRENT -> {
                complete = true;
                System.out.println(workers.size() + " jobs running");
            }
            case GRANTED -> {
                workers.put(event.name(), event.origin().identity());
                report(event, "granted");
            }
            case ENDED -> {
                workers.remove(event.name());
                report(event, "ended");
            }
            default -> {
                // The other events do not change the holder.
            }
        }
    }

    private void report(LockEvent event, String change) {
        if (complete) {
            System.out.println(event.name() + " " + change + ": " + event.origin().identity() + "; "
                    + workers.size() + " jobs running");
        }
    }
}
