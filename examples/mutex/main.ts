// Mutual exclusion: run a task under a lock, so that only one process runs it at a time.
//
//   npm ci && npm run build
//   LOCKD_ENDPOINTS=127.0.0.1:7400 node client/typescript/build/examples/mutex/main.js

import { setTimeout } from "node:timers/promises";
import { Client, type Lock, LockdError } from "lockd";

await using client = new Client();
// A shutdown ends the wait, or lets the work finish.
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => client.shutdown());

try {
  // The release reports whether the work succeeded, failed or was interrupted.
  await client.withLock("orders/settle", work);
} catch (error) {
  if (!(error instanceof LockdError && error.code === "closed")) throw error;
  console.log("stopped by a shutdown");
}

async function work(lock: Lock): Promise<void> {
  console.log(`holding ${lock.name} with token ${lock.token}`);
  const outcome = lock.previousResult?.outcome;
  if (outcome === "failed" || outcome === "interrupted") console.log("the previous holder's work may be incomplete");
  await settle(lock.token, lock.signal);
}

/** Placeholder for real work, which should stop on abort and send the token with every write. */
async function settle(token: number, signal: AbortSignal): Promise<void> {
  await setTimeout(100, undefined, { signal });
  console.log(`settled the orders with token ${token}`);
}
