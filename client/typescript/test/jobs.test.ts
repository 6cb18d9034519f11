// Tests for jobs with a schedule, as locks, leases and runOnce. typescript_test.go starts the node.

import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { type TestContext, test } from "node:test";
import { ignore, sleep } from "../src/abort.js";
import { Client } from "../src/client.js";
import { Commands } from "../src/commands.js";
import type { ClientOptions } from "../src/config.js";
import { LockBrokenError, MissedError, SkippedError, TimeLimitError } from "../src/errors.js";
import { JOB_CALL, type JobCallOptions, resolveJobParams } from "../src/job-options.js";
import type { Lock } from "../src/lock.js";
import type { LockOptions } from "../src/lock-options.js";
import { currentLock, type RunOnceOptions, runOnce } from "../src/run-once.js";
import { Session } from "../src/session.js";
import { Type } from "../src/wire.js";
import { mockClock } from "./mock-clock.js";
import { YEARLY as every, minuteFromNow } from "./schedules.js";

const UNRECORDED = { code: "unavailable", message: /work is done.*not recorded.*may run again/ };
const ran = () => "ran";

function newClient(t: TestContext, options?: ClientOptions): Client {
  const client = new Client({ ttl: "10m", ...options });
  t.after(() => client.close());
  return client;
}

/** Starts a run, and returns when a call of runOnce stands by. */
async function standBy(t: TestContext, options?: RunOnceOptions) {
  const client = newClient(t);
  const holder = await newClient(t).lock(t.name, { every: options?.every ?? every });
  const call = runOnce(t.name, { every, client, ...options }, ran)();
  call.catch(ignore);
  while (!(await client.get(t.name))?.waiters.length);
  await client.withLock(`${t.name}/barrier`, ignore); // Its response follows that of the standby.
  return { holder, call, client };
}

/** Asserts that the job can run again, and that its last run was interrupted. */
async function assertInterrupted(t: TestContext, options: LockOptions = { every }): Promise<void> {
  await using next = await newClient(t).lock(t.name, { ...options, wait: 0 });
  assert.equal(next.previousResult?.outcome, "interrupted");
}

/** Ends the session of each Release before that is sent. */
function loseReleases(t: TestContext): void {
  const { run } = Commands.prototype;
  const check = t.mock.method(Session.prototype, "check");
  t.mock.method(Commands.prototype, "run", function (this: Commands, ...args: Parameters<typeof run>) {
    const session = check.mock.calls.map((call) => call.this as Session).find(({ commands }) => commands === this);
    if (args[0] === Type.Release) session?.markLost("injected");
    return run.apply(this, args);
  });
}

test("a period succeeds once, and leaves the lock free", async (t) => {
  const client = newClient(t);
  const job = runOnce(t.name, { every }, ran);
  assert.deepEqual([await job(), await job()], ["ran", undefined]);
  assert.equal(await client.get(t.name), undefined);
  await assert.rejects(client.lock(t.name, { every }), SkippedError);
  assert.equal(await client.tryLock(t.name, { every }), undefined);
});

test("a standby outlasts the timeout, and retries a failed run", async (t) => {
  const { holder, call } = await standBy(t, { every: minuteFromNow(), timeout: "3s" });
  await holder.release({ outcome: "failed" }); // The retry delay is 6 seconds.
  assert.equal(await call, "ran");
});

test("a standby is skipped after a success, even in a new session", async (t) => {
  const throwIfEnded = t.mock.method(Session.prototype, "throwIfEnded");
  const { holder, call } = await standBy(t);
  const session = throwIfEnded.mock.calls.at(-1)?.this;
  assert(session instanceof Session);
  session.markEnded("injected");
  await holder.release({ outcome: "succeeded" });
  assert.equal(await call, undefined);
});

test("a standby rejects when its wait ends or its client shuts down", async (t) => {
  const { holder, call, client } = await standBy(t);
  const error = await runOnce(t.name, { every, wait: "10ms", client }, ran)().catch((error) => error);
  assert(error instanceof MissedError);
  assert.deepEqual([error.code, error.kind], ["not-acquired", "busy"]);
  assert(error.holder && error.message.includes(`still in progress: held by ${JSON.stringify(error.holder)}`));
  await client.shutdown();
  await assert.rejects(call, { code: "closed" });
  await holder.release();
});

test("a job without further attempts is an error in every form", async (t) => {
  const client = newClient(t);
  const options = { every, attempts: 1 };
  await assert.rejects(runOnce(t.name, options, () => assert.fail())(), assert.AssertionError);
  const missed = { name: "MissedError", message: /has failed in this period/ };
  await assert.rejects(runOnce(t.name, options, ran)(), missed);
  await assert.rejects(client.tryLock(t.name, options), missed);
  await assert.rejects(client.lease(t.name, { ...options, ttl: "1m" }), missed);
});

test("the start of the call selects the period", async (t) => {
  const startedAt = (offset: number): JobCallOptions => ({
    every: "1h",
    [JOB_CALL]: { startedAt: Date.now() + offset },
  });
  await assert.rejects(newClient(t).lock(t.name, startedAt(-7_200_000)), /period has ended/);
  await assert.rejects(newClient(t).lock(t.name, startedAt(7_200_000)), /period has not begun/);
});

test("a call whose period is over asks once for the current period", async (t) => {
  const client = newClient(t);
  const warn = t.mock.method(process, "emitWarning", ignore);
  const job = runOnce(t.name, { every, client }, ran);
  const past = Date.now() - 400 * 86_400_000;
  const clock = t.mock.method(Date, "now", () => past);
  await assert.rejects(job(), { name: "MissedError", isPeriodOver: true });
  const call = job();
  clock.mock.restore();
  assert.equal(await call, "ran");
  const inner = () => client.lock(t.name, { every, [JOB_CALL]: { startedAt: past - 400 * 86_400_000 } } as LockOptions);
  await assert.rejects(runOnce(`${t.name}/outer`, { every, client, attempts: 1 }, inner)(), /period has ended/);
  assert.equal(warn.mock.calls.filter((call) => /missed a period/.test(`${call.arguments[0]}`)).length, 2);
});

test("a nested call, and a skip that the job throws, are errors", async (t) => {
  await assert.rejects(runOnce(t.name, { every }, runOnce(t.name, { every }, ran))(), { code: "already-held" });
  const skip = () => Promise.reject(new SkippedError("another job"));
  await assert.rejects(runOnce(`${t.name}/skip`, { every }, skip)(), SkippedError);
});

test("a job that returns without reporting a success is an error", async (t) => {
  const job = runOnce(t.name, { every, wait: 0 }, (end: (lock: Lock) => unknown) => end(currentLock()));
  await assert.rejects(
    job((lock) => lock.setResult({ outcome: "failed" })),
    /outcome failed/,
  );
  await assert.rejects(
    job((lock) => lock.release()),
    /outcome unknown/,
  );
  await job((lock) => lock.release({ outcome: "succeeded" }));
  assert.equal(await job(() => assert.fail()), undefined);
});

for (const options of [{ every }, { atLeast: "1h", retryFailed: true }]) {
  test(`work that returns after its deadline has not succeeded (${Object.keys(options)})`, async (t) => {
    const stop = new AbortController();
    const client = newClient(t);
    const call = client.withLock(t.name, () => stop.abort(), { ...options, deadline: stop.signal });
    await assert.rejects(call, { name: "AbortError" });
    await client.close(); // waits for the release
    await assertInterrupted(t, options);
  });
}

test("a job that returns after a close has not succeeded, whatever it reports", async (t) => {
  const client = newClient(t);
  const job = runOnce(t.name, { every, client }, () => {
    currentLock().setResult({ outcome: "succeeded" });
    void client.close();
  });
  await assert.rejects(job(), { code: "closed" });
  await client.close();
  await assertInterrupted(t);
});

test("a job that returns after its time limit has not succeeded", async (t) => {
  const advance = mockClock(t);
  const job = runOnce(t.name, { every, atMost: "1m", client: newClient(t) }, () => advance(60_000));
  await assert.rejects(job(), TimeLimitError);
  await assertInterrupted(t);
});

test("a job that returns because of a pending break has not succeeded", async (t) => {
  const client = newClient(t);
  const job = runOnce(t.name, { every, client }, async () => {
    const { token, breaking } = currentLock();
    await Promise.all([once(breaking, "abort"), client.breakLock(t.name, token, { reason: "stop", grace: "1m" })]);
  });
  await assert.rejects(job(), LockBrokenError);
  await assertInterrupted(t);
});

test("a handle cannot report a success after it was signaled", async (t) => {
  const stop = new AbortController();
  const lock = await newClient(t).lock(t.name, { every, deadline: stop.signal });
  stop.abort();
  await assert.rejects(lock.release({ outcome: "succeeded", signal: t.signal }), { name: "AbortError" });
  await assertInterrupted(t);
});

test("a success is recorded in a new session if its release is lost", async (t) => {
  loseReleases(t);
  const job = runOnce(t.name, { every, wait: 0, client: newClient(t) }, ran);
  assert.deepEqual([await job(), await job()], ["ran", undefined]);
});

test("a success that precedes the loss of a lock or a lease is recorded", async (t) => {
  const advance = mockClock(t);
  const client = newClient(t);
  const lock = await client.lock(t.name, { every, backgroundRelease: true });
  const lease = await client.lease(`${t.name}/lease`, { every, ttl: "1m" });
  for (const hold of [lock, lease]) hold.setResult({ outcome: "succeeded" });
  await Promise.all([
    once(lock.signal, "abort"),
    ...[lock, lease].map(({ name, token }) => client.breakLock(name, token, { reason: "stuck", now: true })),
  ]);
  advance(60_000);
  for (const hold of [lock, lease]) {
    await hold.release();
    await assert.rejects(client.lock(hold.name, { every, wait: 0 }), SkippedError);
  }
});

test("a success that cannot be recorded is an error", async (t) => {
  const client = newClient(t);
  const stop = new AbortController();
  const stalled = Promise.withResolvers<never>();
  const stall = () => t.mock.method(Commands.prototype, "run", () => stalled.promise);
  await assert.rejects(runOnce(t.name, { every, client, timeout: "3s" }, () => void stall())(), UNRECORDED);
  const abortLater = () => void sleep(1, undefined).then(() => stop.abort());
  await assert.rejects(client.withLock(`${t.name}/block`, abortLater, { every, deadline: stop.signal }), UNRECORDED);
  t.mock.restoreAll();
  stalled.reject(new Error("injected"));
});

test("the timeout of the wrapper replaces that of a client that cannot connect", async (t) => {
  const server = createServer((socket) => socket.resume().on("error", ignore)).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  await using client = new Client(`127.0.0.1:${(server.address() as AddressInfo).port}`, { ttl: 1000, timeout: 1 });
  const call = runOnce(t.name, { every, client, timeout: "300ms" }, ran)();
  const ordinary = client.lock(t.name).catch(() => "ordinary");
  assert.equal(await Promise.race([call, ordinary]), "ordinary");
  await assert.rejects(call, { code: "unavailable" });
});

test("a duration is sent in units that the node accepts", () => {
  const sent = [300_000, "10 min", "90s", every].map((every) => resolveJobParams({ every }, true)?.every);
  assert.deepEqual(sent, ["5m", "10m", "90s", every]);
});

test("misuse is rejected with its cause", async (t) => {
  const client = newClient(t);
  const cases: [RegExp, LockOptions][] = [
    [/every to be set/, { attempts: 1 }],
    [/attempts 0/, { every, attempts: 0 }],
    [/no atLeast/, { every, atLeast: "1h" }],
    [/no retryFailed/, { every, retryFailed: true }],
    [/no expectEvery/, { every, expectEvery: "1h" }],
    [/one exclusive lock/, { every, shared: true }],
    [/one exclusive lock/, { every, slots: 2 }],
    [/every or reentrant/, { every, reentrant: true }],
    [/a schedule such as/, { every: "" }],
    [/milliseconds from 1000/, { every: 60 }],
    [/time zone is missing/, { every: "0 3 * * *" }],
  ];
  for (const [message, options] of cases)
    await assert.rejects(client.lock(t.name, options), { code: "invalid", message });
  await assert.rejects(client.lock(["a", "b"], { every }), /one exclusive lock/);
  assert.throws(() => runOnce(t.name, { every, atLeast: 0 }, ran), /either every or atLeast/);
  assert.throws(() => runOnce(t.name, { every, timezone: "UTC" }, ran), /invalid timezone/);
  assert.throws(() => runOnce(t.name, { every, timeout: 30 }, ran), /"30s"/);
  assert.throws(() => runOnce(t.name, {}), /option every/);
});
