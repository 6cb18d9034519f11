import { setTimeout } from "node:timers/promises";
import { Client } from "lockd";

const client = new Client();

/** Processes orders until the lock is lost. */
export async function processOrders(): Promise<void> {
  await client.withLock("orders", async ({ signal }) => {
    while (!signal.aborted) await setTimeout(10); // one short step of the work
  });
}
