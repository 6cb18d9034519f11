// Semaphore: allow at most three processes to use a license at the same time.
//
//   npm ci && npm run build
//   LOCKD_ENDPOINTS=127.0.0.1:7400 node client/typescript/build/examples/semaphore/main.js

import { setTimeout } from "node:timers/promises";
import { Client } from "lockd";

// Without a handler, a signal would end the process without releasing the slot.
const stop = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => stop.abort());

await using client = new Client();
await using license = await client.tryLock("licenses/render", { slots: 3, wait: 30_000, signal: stop.signal });

if (license) {
  console.log(`rendering with license ${license.slot}`);
  // Placeholder for real work.
  await setTimeout(100, undefined, { signal: AbortSignal.any([license.signal, stop.signal]) });
} else {
  console.error("no license became available within 30 seconds");
  process.exitCode = 1;
}
