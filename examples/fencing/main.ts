// A holder loses its lock and writes anyway. The store refuses the write, because it has seen a newer token.
//
//   npm ci && npm run build
//   LOCKD_ENDPOINTS=127.0.0.1:7400 node client/typescript/build/examples/fencing/main.js

import { Client } from "lockd";

const store = { value: "", token: 0 };

/** Checks and writes in one step. A database does the same in one statement. */
function write(value: string, token: number): "accepted" | "refused" {
  if (token < store.token) return "refused";
  Object.assign(store, { value, token });
  return "accepted";
}

// Without a handler, a signal would end the process without releasing the lock.
const stop = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => stop.abort());

await using paused = new Client();
const first = await paused.lock("ledger", { signal: stop.signal });
console.log(`first holder: ${write("first", first.token)}`);
await paused.close(); // Stands for a long pause, in which the session expires.

await using client = new Client();
await using second = await client.lock("ledger", { signal: stop.signal });
console.log(`second holder: ${write("second", second.token)}`);
console.log(`first holder again: ${write("too late", first.token)}`);

const { validity } = await client.checkToken("ledger", first.token);
console.log(`the cluster says that the first token is ${validity}`);
