import { setTimeout } from "node:timers/promises";
import { Client } from "lockd";

const client = new Client();

/** Settles and removes the orders. Rejects if the lock is lost first. */
export async function settle(orders: number[]): Promise<void> {
  await client.withLock("orders", async ({ signal }) => {
    while (orders.length > 0) {
      await setTimeout(100, undefined, { signal }); // settle one order here
      orders.pop();
    }
  });
}
