// Fencing: a store rejects the write of a holder that lost its lock, because the store has already
// received a newer token.
//
//   npm ci && npm run build
//   LOCKD_ENDPOINTS=127.0.0.1:7400 node client/typescript/build/examples/fencing/main.js

import { Client } from "lockd";

const store = { value: "", token: 0 };

/** Checks the token and writes atomically. A database would use a single statement. */
function write(value: string, token: number): "accepted" | "rejected" {
  if (token < store.token) return "rejected";
  Object.assign(store, { value, token });
  return "accepted";
}

// Without a handler, a signal would end the process without releasing the lock.
const stop = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => stop.abort());

await using paused = new Client();
const first = await paused.lock("ledger", { signal: stop.signal });
console.log(`first holder: ${write("first", first.token)}`);
await first.release(); // Simulate a long pause during which the session expires.

await using client = new Client();
await using second = await client.lock("ledger", { signal: stop.signal });
console.log(`second holder: ${write("second", second.token)}`);
console.log(`first holder again: ${write("too late", first.token)}`);

const { validity } = await client.checkToken("ledger", first.token);
console.log(`first token is ${validity}`);
