// Tests lockd/testing with Vitest.

import * as lockd from "lockd";
import { afterAll, beforeEach, describe, expect, test, vi } from "vitest";
import createCases from "./testing-cases.cjs";

const client = new lockd.Client(); // as in an application module that is imported first
const { startNode } = await import("lockd/testing");
const cases = Object.entries(createCases({ client, lockd }));

const original = process.env.LOCKD_ENDPOINTS;
afterAll(() => expect(process.env.LOCKD_ENDPOINTS).toBe(original));

test.for(cases)("%s", async ([, run], context) => await run(await startNode(context)));

describe("with fake timers and a hook", () => {
  let node;
  beforeEach(async (context) => {
    node = await startNode(context);
  });
  test.for(cases)("%s", async ([, run]) => {
    vi.useFakeTimers();
    await run(node);
    expect(vi.getTimerCount()).toBe(0);
  });
});

test.concurrent.for([1, 2, 3])("concurrent test %i has its own node", async (_, context) => {
  const node = await startNode(context);
  const lock = await node.client.lock("a", { wait: 0 });
  await node.lose("a");
  context.expect(lock.held).toBe(false);
});
