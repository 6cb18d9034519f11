// Leases: "begin" acquires a lease and prints its reference. In a later process, "finish REFERENCE"
// takes over the lease.
//
//   npm ci && npm run build
//   LOCKD_ENDPOINTS=127.0.0.1:7400 node client/typescript/build/examples/lease/main.js begin

import { Client } from "lockd";

// Without a handler, a signal would end the process without releasing the lease.
const stop = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => stop.abort());

const [command, ref] = process.argv.slice(2);
await using client = new Client();

if (command === "begin") {
  // No `await using` here: the lease has to outlive this process.
  const lease = await client.lease("import/2026", { ttl: 600_000, signal: stop.signal });
  console.log(lease.ref);
} else if (command === "finish" && ref) {
  await using lease = await client.takeLease(ref, { ttl: 60_000, signal: stop.signal });
  console.log(`finishing with token ${lease.token}`);
} else {
  console.error("usage: main.js begin | finish REFERENCE");
  process.exitCode = 2;
}
