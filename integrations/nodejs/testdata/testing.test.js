// Tests lockd/testing with Jest.

const lockd = require("lockd");

const client = new lockd.Client(); // as in an application module that is imported first
const { startNode } = require("lockd/testing");
const cases = Object.entries(require("./testing-cases.cjs")({ client, lockd }));

const original = process.env.LOCKD_ENDPOINTS;
let node;

jest.setTimeout(120_000);
beforeEach(async () => {
  node = await startNode();
});
afterEach(async () => {
  await node.stop();
  expect(process.env.LOCKD_ENDPOINTS).toBe(original);
});
afterAll(() => client.close());

test.each(cases)("%s", (_, run) => run(node));

describe("with fake timers", () => {
  test.each(cases)("%s", async (_, run) => {
    jest.useFakeTimers();
    await run(node);
    expect(jest.getTimerCount()).toBe(0);
  });
});

test("a copy of the package that is loaded later uses the node", async () => {
  jest.resetModules();
  const { Client, LockLostError } = require("lockd");
  const lock = await new Client().lock("a");
  await node.lose("a");
  expect(lock.signal.reason).toBeInstanceOf(LockLostError);
});
