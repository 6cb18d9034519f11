import assert from "node:assert/strict";
import { test } from "node:test";
import { LockLostError } from "lockd";
import { startNode } from "lockd/testing";
import { processOrders } from "./job.js";

test("the job stops when its lock is lost", async (t) => {
  const node = await startNode(t);
  const stopped = assert.rejects(processOrders(), LockLostError);
  await node.lose("orders");
  await stopped;
});
