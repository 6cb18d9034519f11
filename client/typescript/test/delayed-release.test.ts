// Tests for delayed releases, in addition to the shared scenarios. typescript_test.go starts the
// node.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { Client } from "../src/client.js";
import { Connection } from "../src/connection.js";
import type { ReleaseOptions } from "../src/lease.js";
import type { Value } from "../src/msgpack.js";
import { Type } from "../src/wire.js";

const TTL = 600_000;

function rejectDelayedReleases(t: TestContext): void {
  const send = Connection.prototype.send;
  const unknownRequest = 0x3f;
  t.mock.method(Connection.prototype, "send", function (this: Connection, type: number, fields: Value[]) {
    send.call(this, type === Type.ReleaseLeaseAfter ? unknownRequest : type, fields);
  });
}

async function releaseInBlock(name: string, options: ReleaseOptions): Promise<void> {
  await using client = new Client({ ttl: TTL });
  await using lease = await client.lease(name, { ttl: "1h" });
  await lease.release(options);
}

async function isFree(name: string): Promise<boolean> {
  await using client = new Client({ ttl: TTL });
  return Boolean(await client.tryLock(name));
}

test("the end of a block keeps the delay", async (t) => {
  await releaseInBlock(t.name, { after: "10m" });
  assert(!(await isFree(t.name)));
});

test("the end of a block does not release after an invalid delay", async (t) => {
  for (const after of [-1, NaN, "60", "31d"]) {
    await assert.rejects(releaseInBlock(`${t.name}/${after}`, { after }), { code: "invalid", message: /after/ });
    assert(!(await isFree(`${t.name}/${after}`)));
  }
});

test("the end of a block does not release after the cluster has rejected the delay", async (t) => {
  rejectDelayedReleases(t);
  await assert.rejects(releaseInBlock(t.name, { after: "10m" }), { code: "unsupported" });
  assert(!(await isFree(t.name)));
});

test("the end of a block does not release after a failed delayed release by reference", async (t) => {
  rejectDelayedReleases(t);
  await using client = new Client({ ttl: TTL });
  for (const [after, code] of Object.entries({ "10m": "unsupported", "31d": "invalid" })) {
    const lease = await client.lease(`${t.name}/${after}`, { ttl: "1h" });
    const second = await client.renewLease(lease.ref, { ttl: "1h" });
    await assert.rejects(client.releaseLease(lease.ref, { after }), { code });
    for (const handle of [lease, second]) await handle[Symbol.asyncDispose]();
    assert(!(await isFree(lease.name)));
    await lease.release();
    assert(await isFree(lease.name));
  }
});

test("a listener that releases the lease does not discard the delay", async (t) => {
  await using client = new Client({ ttl: TTL });
  const lease = await client.lease(t.name, { ttl: "1h" });
  lease.signal.addEventListener("abort", () => void lease.release());
  await lease.release({ after: "10m" });
  assert(!(await isFree(t.name)));
});

test("a delay of zero frees the lock immediately", async (t) => {
  await releaseInBlock(t.name, { after: 0 });
  assert(await isFree(t.name));
});

test("another invalid option does not discard the delay", async (t) => {
  await assert.rejects(releaseInBlock(t.name, { after: "10m", signal: 1 } as object), { code: "invalid" });
  assert(!(await isFree(t.name)));
});

test("a TTL below one second needs a unit", async (t) => {
  await using client = new Client({ ttl: TTL });
  await assert.rejects(async () => await client.lease(t.name, { ttl: 60 }), { code: "invalid", message: /unit/ });
});
