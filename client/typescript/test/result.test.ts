// Tests for the result of the work under a hold. typescript_test.go starts the node.

import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { ignore } from "../src/abort.js";
import { Client } from "../src/client.js";
import { Connection } from "../src/connection.js";
import type { Lock } from "../src/lock.js";
import type { Value } from "../src/msgpack.js";
import type { Result } from "../src/result.js";
import { currentLock, runOnce } from "../src/run-once.js";
import { type HoldListener, Session } from "../src/session.js";
import { readGrant } from "../src/views.js";
import { Code, Fields, Type } from "../src/wire.js";

const TTL = 600_000;
const SUCCEEDED: Result = { outcome: "succeeded" };
const FAILED: Result = { outcome: "failed" };
const INTERRUPTED: Result = { outcome: "interrupted" };
const EXIT_3 = ["-e", "process.exit(3)"];

type Work = (lock: Lock, client: Client) => unknown;

/** Returns the result that the next holder receives. */
async function nextHolderSees(name: string): Promise<Result | undefined> {
  await using client = new Client({ ttl: TTL });
  await using lock = await client.lock(name, { wait: "20s" });
  return lock.previousResult;
}

function throwing(error: unknown): Work {
  return () => Promise.reject(error);
}

const breakOwnLock: Work = ({ name, token, signal }, client) =>
  Promise.all([once(signal, "abort"), client.breakLock(name, token)]);

/** Work whose end a campaign can observe too. */
const returningWork: Record<string, [Work, Result | undefined]> = {
  returns: [ignore, SUCCEEDED],
  "sets a result": [(lock) => lock.setResult({ ...FAILED, exitCode: 0 }), { ...FAILED, exitCode: 0 }],
  "releases the lock": [(lock) => lock.release(), undefined],
  "loses the lock": [breakOwnLock, INTERRUPTED],
  "closes the client": [(_, client) => void client.close(), INTERRUPTED],
  "sets a result and closes the client": [
    (lock, client) => {
      lock.setResult(SUCCEEDED);
      void client.close();
    },
    SUCCEEDED,
  ],
  "sets a result and loses the lock": [
    (lock, client) => {
      lock.setResult(SUCCEEDED);
      return breakOwnLock(lock, client);
    },
    INTERRUPTED,
  ],
};

const throwingWork: Record<string, [Work, Result]> = {
  throws: [throwing(new Error("secret")), FAILED],
  "throws null": [throwing(null), FAILED],
  "throws an HTTP error": [throwing(Object.assign(new Error(), { status: 404, code: 5 })), FAILED],
  "is aborted": [() => setTimeout(1, 0, { signal: AbortSignal.abort("stop") }), INTERRUPTED],
  "wraps an abort": [throwing(new Error("query", { cause: AbortSignal.abort().reason })), INTERRUPTED],
  "fails in execFile": [() => promisify(execFile)(process.execPath, EXIT_3), { ...FAILED, exitCode: 3 }],
  "fails in execFileSync": [() => execFileSync(process.execPath, EXIT_3), { ...FAILED, exitCode: 3 }],
  "cannot start a command": [() => promisify(execFile)("/nonexistent"), FAILED],
  "sets a result and throws": [
    (lock) => {
      lock.setResult(SUCCEEDED);
      throw new Error("cleanup failed");
    },
    SUCCEEDED,
  ],
};

const wrappers: Record<string, (client: Client, name: string, work: Work) => Promise<unknown>> = {
  withLock: (client, name, work) => client.withLock(name, (lock) => work(lock, client)),
  runOnce: (client, name, work) => runOnce(name, { atLeast: 0, client }, () => work(currentLock(), client))(),
  async campaign(client, name, work) {
    const stop = new AbortController();
    for await (const lock of client.campaign(name, { signal: stop.signal })) {
      await work(lock, client);
      stop.abort();
    }
  },
};

for (const [wrapper, run] of Object.entries(wrappers)) {
  const cases = wrapper === "campaign" ? returningWork : { ...returningWork, ...throwingWork };
  for (const [behavior, [work, expected]] of Object.entries(cases)) {
    test(`${wrapper} reports the result of work that ${behavior}`, async (t) => {
      await using client = new Client({ ttl: TTL });
      await run(client, t.name, work).catch(ignore);
      assert.deepEqual(await nextHolderSees(t.name), expected);
    });
  }
}

test("the reason of the call's signal is an interruption", async (t) => {
  await using client = new Client({ ttl: TTL });
  const stop = new AbortController();
  const work = () => {
    stop.abort(new Error("shutdown"));
    stop.signal.throwIfAborted();
  };
  await assert.rejects(client.withLock(t.name, work, { signal: stop.signal }), /shutdown/);
  assert.deepEqual(await nextHolderSees(t.name), INTERRUPTED);
});

for (const aborted of [false, true]) {
  test(`a campaign body that throws ${aborted ? "after an abort is interrupted" : "has no outcome"}`, async (t) => {
    await using client = new Client({ ttl: TTL });
    const stop = new AbortController();
    await assert.rejects(async () => {
      for await (const _ of client.campaign(t.name, { signal: stop.signal })) {
        if (aborted) stop.abort();
        throw new Error("body");
      }
    }, /body/);
    assert.deepEqual(await nextHolderSees(t.name), aborted ? INTERRUPTED : undefined);
  });
}

test("closing the client does not overtake a release with a result", async (t) => {
  const client = new Client({ ttl: TTL });
  const lock = await client.lock(t.name);
  const send = Connection.prototype.send;
  t.mock.method(Connection.prototype, "send", async function (this: Connection, type: number, fields: Value[]) {
    if (type === Type.Release) await setImmediate();
    send.call(this, type, fields);
  });
  await Promise.allSettled([lock.release(FAILED), client.close()]);
  assert.deepEqual(await nextHolderSees(t.name), FAILED);
});

for (const kind of ["lock", "lease"]) {
  const acquire = (client: Client, name: string) =>
    kind === "lock" ? client.lock(name) : client.lease(name, { ttl: TTL });

  test(`the end of a block reports only the result that was set on a ${kind}`, async (t) => {
    await using client = new Client({ ttl: TTL });
    for (const result of [FAILED, undefined]) {
      {
        await using hold = await acquire(client, t.name);
        if (result) hold.setResult(result);
      }
      assert.deepEqual(await nextHolderSees(t.name), result);
    }
  });

  test(`an invalid result is an error that leaves a ${kind} held`, async (t) => {
    await using client = new Client({ ttl: TTL });
    for (const mistake of [{ outcome: "ok" }, { exitCode: -1 }, { exitCode: 2 ** 32 }, { message: new Error() }]) {
      const hold = await acquire(client, t.name);
      const result = { ...FAILED, ...mistake } as Result;
      assert.throws(() => hold.setResult(result), { code: "invalid" });
      assert.throws(() => hold.setResult({} as Result), { code: "invalid" });
      await assert.rejects(hold.release(result), { code: "invalid" });
      await hold.release(FAILED);
      assert.deepEqual(await nextHolderSees(t.name), FAILED);
    }
  });
}

test("work that throws after a loss rejects with its own error", async (t) => {
  await using client = new Client({ ttl: TTL });
  const failure = new Error("query canceled");
  const work = async (lock: Lock) => {
    await breakOwnLock(lock, client);
    throw failure;
  };
  await assert.rejects(client.withLock(t.name, work), (error) => error === failure);
});

test("an invalid result does not turn a delayed release into an immediate one", async (t) => {
  await using client = new Client({ ttl: TTL });
  {
    await using lease = await client.lease(t.name, { ttl: TTL });
    await assert.rejects(lease.release({ ...FAILED, exitCode: -1, after: "1m" }), { code: "invalid" });
  }
  assert.equal(await client.tryLock(t.name), undefined);
});

test("a retained hold shows its result, and does not lead", async (t) => {
  await using client = new Client({ ttl: TTL });
  const { ref } = await client.lease(t.name, { ttl: TTL });
  const result = { ...FAILED, exitCode: 2 ** 32 - 1, message: "€".repeat(100) };
  await client.releaseLease(ref, { ...result, after: "5m" });
  assert.deepEqual((await client.get(t.name))?.holders[0]?.result, { ...result, message: "€".repeat(85) });
  assert.equal(await client.leader(t.name), undefined);
  assert.deepEqual(await client.observe(t.name).next(), { done: false, value: undefined });
});

test("a lease that is renewed by reference has the previous result", async (t) => {
  await using client = new Client({ ttl: TTL });
  await using other = new Client({ ttl: TTL });
  const lock = await client.lock(t.name);
  lock.setResult(SUCCEEDED);
  await lock.release(FAILED);
  const { ref } = await client.lease(t.name, { ttl: TTL });
  assert.deepEqual((await other.renewLease(ref, { ttl: TTL })).previousResult, FAILED);
});

test("without a reported result, only a lost hold counts as interrupted", () => {
  const afterEndReason = (reason: number) => readGrant(new Fields([Code.Granted, 2, 2, 0, 0, 0, [reason, 1]]));
  const interrupted = [0, 1, 2, 3, 4, 5, 6].map(afterEndReason).filter(({ previousResult }) => previousResult);
  assert.deepEqual(
    interrupted.map(({ previous, previousResult }) => [previous.how, previousResult]),
    ["expired", "broken", "forgotten"].map((how) => [how, INTERRUPTED]),
  );
});

for (const options of [{}, { backgroundRelease: true }, { atLeast: "1m" }]) {
  test(`a grant that races with an abort keeps the previous result: ${JSON.stringify(options)}`, async (t) => {
    await using client = new Client({ ttl: TTL });
    const first = await client.lock(t.name);
    await first.release({ outcome: "failed", exitCode: 3 });
    const stop = new AbortController();
    const { addHold } = Session.prototype;
    t.mock.method(Session.prototype, "addHold", function (this: Session, hold: HoldListener) {
      addHold.call(this, hold);
      stop.abort();
    });
    await assert.rejects(client.lock(t.name, { ...options, signal: stop.signal }), { name: "AbortError" });
    const next = await client.lock(t.name);
    assert.deepEqual([next.previous.token, next.previousResult], [first.token, { outcome: "failed", exitCode: 3 }]);
  });
}
