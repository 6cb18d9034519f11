// Watch: track the worker of each job from the current state and subsequent events.
//
//   npm ci && npm run build
//   LOCKD_ENDPOINTS=127.0.0.1:7400 node client/typescript/build/examples/watch/main.js jobs/

import { Client } from "lockd";

const workers = new Map<string, string>();
await using client = new Client();

for await (const event of client.watch(process.argv[2] ?? "jobs/", { prefix: true, current: true })) {
  switch (event.kind) {
    case "resync": // A resync precedes the full state, at startup and after missed events.
      workers.clear();
      break;
    case "current":
      console.log(`${workers.size} jobs running`);
      break;
    case "granted":
      workers.set(event.name, event.identity);
      console.log(`${event.identity} is running ${event.name}`);
      break;
    case "ended":
      workers.delete(event.name);
      console.log(`${event.name} ${event.how}; ${workers.size} jobs running`);
  }
}
