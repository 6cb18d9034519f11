// Leader election: keep one replica active. Start several copies, then stop the leader.
//
//   npm ci && npm run build
//   LOCKD_ENDPOINTS=127.0.0.1:7400 node client/typescript/build/examples/elect/main.js worker-a

import { setTimeout } from "node:timers/promises";
import { Client, type Lock } from "lockd";

const name = process.argv[2] ?? "worker";
const client = new Client({ identity: name });
// A shutdown signals the leader, waits for its function and makes lead return.
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => client.shutdown());

await client.lead("scheduler", lead, { value: `${name}.example.org:8080` });

async function lead({ token, signal }: Lock): Promise<void> {
  console.log(`${name} is the leader, token ${token}`);
  signal.addEventListener("abort", () => console.log(`${name} lost leadership: ${signal.reason}`));
  await schedule(token, signal);
}

/** Placeholder for the leader's work. It throws when the signal aborts. */
async function schedule(token: number, signal: AbortSignal): Promise<void> {
  for (;;) {
    await setTimeout(1000, undefined, { signal });
    console.log(`scheduling with token ${token}`);
  }
}
