// Leader election: keep one replica active. Start several copies, then stop the leader.
//
//   npm ci && npm run build
//   LOCKD_ENDPOINTS=127.0.0.1:7400 node client/typescript/build/examples/elect/main.js worker-a

import { setTimeout } from "node:timers/promises";
import { Client } from "lockd";

const name = process.argv[2] ?? "worker";
const stop = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => stop.abort());

await using client = new Client({ identity: name });
try {
  for await (const lock of client.campaign("scheduler", { value: `${name}.example.org:8080`, signal: stop.signal })) {
    console.log(`${name} is the leader, token ${lock.token}`);
    await schedule(lock.token, lock.signal);
    console.log(`${name} lost leadership: ${lock.signal.reason}`);
  }
} catch (error) {
  if (error !== stop.signal.reason) throw error;
}

/**
 * Placeholder for the leader's work. It returns when the signal aborts, because another replica may
 * then be elected.
 */
async function schedule(token: number, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    console.log(`scheduling with token ${token}`);
    await setTimeout(1000, undefined, { signal }).catch(() => {});
  }
}
