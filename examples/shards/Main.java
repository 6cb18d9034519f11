// Shards: run one worker for each shard of the pool "orders". Start several copies, then stop one.
//
//   lockd pool set orders --count 8
//   LOCKD_ENDPOINTS=127.0.0.1:7400 java -cp lockd-client.jar examples/shards/Main.java

import io.github.lockd.LockdClient;

public class Main {
    public static void main(String[] args) throws InterruptedException {
        LockdClient client = LockdClient.create();
        // On SIGTERM or Ctrl-C, leave the pool so that the other members take over.
        Runtime.getRuntime().addShutdownHook(new Thread(client::shutdown));
        client.runShards("orders", shard -> {
            System.out.println("working on shard " + shard.item() + " with token " + shard.token());
            Thread.sleep(Long.MAX_VALUE); // interrupted if the shard moves or is lost
        });
    }
}
