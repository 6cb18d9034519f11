// Shards: run one worker for each shard of the pool "orders". Start several copies, then stop one.
//
//   npm ci && npm run build
//   lockd pool set orders --count 8
//   LOCKD_ENDPOINTS=127.0.0.1:7400 node client/typescript/build/examples/shards/main.js

import { setTimeout } from "node:timers/promises";
import { Client } from "lockd";

const client = new Client();
// A shutdown signals each shard, waits for its function and makes runShards return.
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => client.shutdown());

await client.runShards("orders", async ({ item, token, signal }) => {
  console.log(`working on shard ${item} with token ${token}`);
  // Placeholder for the work. It throws when the shard moves or is lost.
  for (;;) await setTimeout(1000, undefined, { signal });
});
