// Tests of backgroundRelease beyond the shared scenarios. typescript_test.go starts the node.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { type TestContext, test } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { Client } from "../src/client.js";
import { Connection } from "../src/connection.js";
import type { Value } from "../src/msgpack.js";
import { WINDOW } from "../src/request-window.js";
import { Type } from "../src/wire.js";

const TTL = 600_000;
const BACKGROUND = { backgroundRelease: true };

/** Holds back all releases until `deliver` is called. `sent` lists the other request types. */
function delayReleases(t: TestContext): { sent: number[]; deliver(): void } {
  const { send } = Connection.prototype;
  const sent: number[] = [];
  const delivered = Promise.withResolvers<void>();
  t.mock.method(Connection.prototype, "send", function (this: Connection, type: number, fields: Value[]) {
    if (type === Type.Release) return void delivered.promise.then(() => send.call(this, type, fields));
    if (type !== Type.KeepAlive) sent.push(type);
    send.call(this, type, fields);
  });
  return { sent, deliver: delivered.resolve };
}

// The short names keep the releases within the initial TCP window of 64 KiB. The operating system
// discards the rest if a slow node responds to a process that has exited.
for (const [prefix, releases] of Object.entries({
  serial: "for (const lock of locks) await lock.release();",
  parallel: "await Promise.all(locks.map((lock) => lock.release()));",
  // The event loop is blocked for longer than a release waits for the socket.
  blocked: "const all = locks.map((l) => l.release()); process.nextTick(block); await Promise.all(all);",
})) {
  test(`releases survive process.exit: ${prefix}`, async () => {
    const names = Array.from({ length: WINDOW }, (_, i) => `${prefix}/${i}`);
    const program = `
      const { Client } = await import(${JSON.stringify(new URL("../src/client.js", import.meta.url))});
      const client = new Client({ ttl: ${TTL} });
      const names = Array.from({ length: ${WINDOW} }, (_, i) => "${prefix}/" + i);
      const locks = await Promise.all(names.map((name) => client.lock(name, { backgroundRelease: true })));
      const block = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 150);
      await new Promise((resolve) => setTimeout(resolve));
      ${releases}
      process.removeAllListeners("exit"); // the client's listener would free the locks too
      process.exit();`;
    await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program]);
    await using other = new Client({ ttl: TTL });
    await assert.doesNotReject(Promise.all(names.map((name) => other.lock(name, { wait: "20s" }))));
  });
}

test("a release does not wait for a full request window, and is sent when there is room", async (t) => {
  await using client = new Client({ ttl: TTL });
  const names = Array.from({ length: WINDOW + 100 }, (_, i) => `${t.name}/${i}`);
  const locks = await Promise.all(names.map((name) => client.lock(name, BACKGROUND)));
  const { deliver } = delayReleases(t);
  const released = Promise.all(locks.map((lock) => lock.release())).then(() => "released");
  const first = await Promise.race([released, setImmediate("waiting")]);
  deliver();
  assert.equal(first, "released");
  assert((await client.list(t.name).next()).done);
});

test("the end of a block does not wait for the release", async (t) => {
  await using client = new Client({ ttl: TTL });
  await using other = new Client({ ttl: TTL });
  const outer = await client.tryLock(`${t.name}/block`, BACKGROUND);
  const { deliver } = delayReleases(t);
  {
    await using _ = outer;
    assert.equal(await client.withLock(t.name, () => 7, BACKGROUND), 7);
  }
  await outer?.release();
  assert.equal(outer?.signal.reason.code, "released");
  assert((await other.leader(t.name)) && (await other.leader(`${t.name}/block`)));
  deliver();
  assert.equal((await client.lock(t.name, { wait: 0 })).previousResult?.outcome, "succeeded");
});

test("every later call waits for the release, and can be aborted meanwhile", async (t) => {
  await using client = new Client({ ttl: TTL });
  const held = await client.lock(`${t.name}/held`);
  const lease = await client.lease(`${t.name}/lease`, { ttl: TTL });
  const lock = await client.lock(t.name, BACKGROUND);
  const { sent, deliver } = delayReleases(t);
  await lock.release();
  const stop = new AbortController();
  const { signal } = stop;
  const calls = [
    client.get(t.name, { signal }),
    client.list(t.name, { signal }).next(),
    client.checkToken(t.name, lock.token, { signal }),
    client.watch(t.name, { signal }).next(),
    client.lock(t.name, { atLeast: "1s", signal }),
    client.lock(held.name, { parent: held, reentrant: true, signal }),
    client.breakLock(held.name, held.token, { signal }),
    client.takeLease(lease.ref, { ttl: TTL, signal }),
    held.setValue("value", { signal }),
    held.nominate(undefined, { signal }),
    lease.setValue("value", { signal }),
    lease.release({ signal }),
  ];
  const rejections = calls.map((call) => assert.rejects(Promise.resolve(call), { name: "AbortError" }));
  await setTimeout(100);
  const early = [...sent];
  stop.abort();
  deliver();
  await Promise.all(rejections);
  await client.close();
  assert.deepEqual(early, []);
  assert.deepEqual(sent.toSorted(), [Type.CloseOnDisconnect, Type.ReleaseLease].toSorted());
});

test("a renewal by reference does not wait for the release", async (t) => {
  await using client = new Client({ ttl: TTL });
  await using other = new Client({ ttl: TTL });
  const lease = await other.lease(`${t.name}/lease`, { ttl: TTL });
  const lock = await client.lock(t.name, BACKGROUND);
  const { sent, deliver } = delayReleases(t);
  await lock.release();
  const renewed = client.renewLease(lease.ref, { ttl: TTL });
  await setImmediate();
  const early = [...sent];
  deliver();
  assert.equal((await renewed).token, lease.token);
  assert.deepEqual(early, [Type.RenewLease, Type.Get]);
});

test("a call does not wait for a later release", async (t) => {
  await using client = new Client({ ttl: TTL });
  const first = await client.lock(t.name, BACKGROUND);
  const second = await client.lock(`${t.name}/second`, BACKGROUND);
  const released = first.release();
  const read = client.get(t.name);
  const { deliver } = delayReleases(t);
  await Promise.all([released, second.release()]);
  assert.equal((await read)?.holderCount ?? 0, 0);
  deliver();
});

test("the release of a re-entry waits", async (t) => {
  await using client = new Client({ ttl: TTL });
  const parent = await client.lock(t.name);
  const inner = await client.lock(t.name, { ...BACKGROUND, parent, reentrant: true });
  const { deliver } = delayReleases(t);
  const released = inner.release().then(() => "released");
  const first = await Promise.race([released, setImmediate("waiting")]);
  deliver();
  assert.deepEqual([first, await released], ["waiting", "released"]);
});

test("close waits for a release without a result", async (t) => {
  await using client = new Client({ ttl: TTL });
  const lock = await client.lock(t.name, BACKGROUND);
  const { sent, deliver } = delayReleases(t);
  await lock.release();
  const closed = client.close();
  await setImmediate();
  const early = [...sent];
  deliver();
  await closed;
  assert.deepEqual([early, sent], [[], [Type.Close]]);
});

test("only a release that fails causes a warning", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  await using client = new Client({ ttl: TTL });
  await using operator = new Client({ ttl: TTL });
  const lock = await client.lock(t.name, BACKGROUND);
  const intact = await client.lock(`${t.name}/intact`, BACKGROUND);
  const { deliver } = delayReleases(t);
  await Promise.all([lock.release(), intact.release()]);
  await operator.breakLock(t.name, lock.token, { now: true });
  deliver();
  await client.get(t.name);
  await client.withLock(t.name, () => {}, BACKGROUND);
  await client.close();
  assert.deepEqual(
    warn.mock.calls.map((call) => call.arguments),
    [
      [
        `release ${t.name} in the background: ${t.name}: the lock is not held with this token`,
        { type: "LockdWarning", code: "LOCKD_RELEASE_FAILED" },
      ],
    ],
  );
});
