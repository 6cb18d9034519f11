// The TypeScript example in the README. It needs a local node: lockd serve --dev.

import { Client } from "lockd";

// Abort on SIGINT or SIGTERM, so that the lock is released on shutdown.
const stop = new AbortController();
for (const name of ["SIGINT", "SIGTERM"]) process.once(name, () => stop.abort());

await using client = new Client();
await using lock = await client.lock("jobs/nightly", { signal: stop.signal });
// Do the work here. Stop when lock.signal or stop.signal aborts.
console.log("token", lock.token);
