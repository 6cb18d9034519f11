// Keeps a table of who works on which job, without polling. It gets the state first, and then every change.
//
//   npm ci && npm run build
//   LOCKD_ENDPOINTS=127.0.0.1:7400 node client/typescript/build/examples/watch/main.js jobs/

import { Client } from "lockd";

const workers = new Map<string, string>();
await using client = new Client();

for await (const event of client.watch(process.argv[2] ?? "jobs/", { prefix: true, current: true })) {
  switch (event.kind) {
    case "resync": // The state follows: at the start, and when the watch has missed too much.
      workers.clear();
      break;
    case "current":
      console.log(`${workers.size} jobs at work`);
      break;
    case "granted":
      workers.set(event.name, event.identity);
      console.log(`${event.identity} works on ${event.name}`);
      break;
    case "ended":
      workers.delete(event.name);
      console.log(`${event.name} ${event.how}; ${workers.size} jobs at work`);
  }
}
