import assert from "node:assert/strict";
import { test } from "node:test";
import { startNode } from "lockd/testing";
import { settle } from "./job.js";

test("the job stops when its lock is lost", async (t) => {
  const node = await startNode(t);
  const orders = [...Array(100).keys()];
  const job = settle(orders).catch((error) => error);
  await node.lose("orders"); // waits until the job holds the lock
  await job;
  assert.ok(orders.length > 0, "the job settled all orders without its lock");
});
