// Semaphore: allow at most three processes to use a license at the same time.
//
//   npm ci && npm run build
//   LOCKD_ENDPOINTS=127.0.0.1:7400 node client/typescript/build/examples/semaphore/main.js

import { setTimeout } from "node:timers/promises";
import { Client, LockdError } from "lockd";

await using client = new Client();
// A shutdown ends the wait, or lets the work finish.
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => client.shutdown());

try {
  await using license = await client.tryLock("licenses/render", { slots: 3, wait: 30_000 });

  if (license) {
    console.log(`rendering with license ${license.slot}`);
    // Placeholder for real work.
    await setTimeout(100, undefined, { signal: license.signal });
  } else {
    console.error("no license became available within 30 seconds");
    process.exitCode = 1;
  }
} catch (error) {
  if (!(error instanceof LockdError && error.code === "closed")) throw error;
  console.log("stopped by a shutdown");
}
