// Tests for minimum holds. typescript_test.go starts the node.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { Client } from "../src/client.js";
import { Commands } from "../src/commands.js";
import { Session } from "../src/session.js";

const TTL = 600_000;
const atLeast = "1h";

/** Ends the session just after the next grant, as if the response had been lost with it. */
function loseNextGrant(t: TestContext): void {
  const acquire = Commands.prototype.acquire;
  const throwIfEnded = t.mock.method(Session.prototype, "throwIfEnded");
  const mock = t.mock.method(Commands.prototype, "acquire");
  mock.mock.mockImplementationOnce(async function (this: Commands, ...args: Parameters<typeof acquire>) {
    const outcome = await acquire.apply(this, args);
    const session = throwIfEnded.mock.calls[0]?.this;
    assert(session instanceof Session);
    session.markLost("injected");
    return outcome;
  });
}

test("the lock stays unavailable after a release, even if the client is closed", async (t) => {
  await using client = new Client({ ttl: TTL });
  await using other = new Client({ ttl: TTL });
  await client.withLock(`${t.name}/released`, () => {}, { atLeast });
  const lock = await client.lock(`${t.name}/closed`, { atLeast });
  await client.close();
  await lock.release();
  for (const how of ["released", "closed"]) {
    assert.equal(await other.tryLock(`${t.name}/${how}`), undefined);
    assert.equal((await other.get(`${t.name}/${how}`))?.holders[0]?.retained, "released");
  }
});

test("a grant that is lost with its session is released, but a received grant is not", async (t) => {
  await using client = new Client({ ttl: TTL });
  const received = await client.lock(t.name, { atLeast, slots: 2 });
  loseNextGrant(t);
  const retried = await client.tryLock(t.name, { atLeast, slots: 2 });
  const tokens = (await client.get(t.name))?.holders.map(({ token }) => token);
  assert.deepEqual(tokens, [received.token, retried?.token]);
});

test("the cleanup of a lost re-entry does not release the enclosing hold", async (t) => {
  await using client = new Client({ ttl: TTL });
  await using other = new Client({ ttl: TTL });
  const parent = await client.lock(t.name);
  loseNextGrant(t);
  await assert.rejects(client.tryLock(t.name, { atLeast, parent, reentrant: true }), { code: "lost" });
  await client.close(); // waits for the cleanup
  const tokens = (await other.get(t.name))?.holders.map(({ token }) => token);
  assert.deepEqual(tokens, [parent.token]);
});

test("a grant that arrives as the call is aborted leaves the lock free", async (t) => {
  await using client = new Client({ ttl: TTL });
  await using other = new Client({ ttl: TTL });
  const stop = new AbortController();
  t.mock.method(Session.prototype, "addHold").mock.mockImplementationOnce(() => stop.abort());
  await assert.rejects(client.lock(t.name, { atLeast, signal: stop.signal }), { name: "AbortError" });
  await client.close();
  assert(await other.tryLock(t.name));
});

test("a minimum hold time must be positive and at most 30 days", async (t) => {
  await using client = new Client({ ttl: TTL });
  for (const atLeast of [0, -1, NaN, "31d", "60", "soon"])
    await assert.rejects(client.lock(t.name, { atLeast }), { code: "invalid", message: /atLeast/ });
  assert(await client.lock(t.name, { atLeast: "30d" }));
});
