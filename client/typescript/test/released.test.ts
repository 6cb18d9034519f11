// Programs that compiled and had the intended result with version 0.2.0. typescript_test.go starts
// the node.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { inspect } from "node:util";
import {
  type CampaignOptions,
  Client,
  type ErrorCode,
  type Hold,
  type Lease,
  type LeaseOptions,
  type Lock,
} from "lockd";

const TTL = 600_000;
const endpoints = process.env.LOCKD_ENDPOINTS ?? "";

function recordWarnings(t: TestContext): unknown[] {
  const warnings: unknown[] = [];
  t.mock.method(process, "emitWarning", (message: unknown) => warnings.push(message));
  return warnings;
}

// The compiler checks these declarations.
export const mockLock = (hold: Hold): Lock => ({ ...hold, breaking: hold.signal, setValue: async () => {} });
export const mockLease = (hold: Hold): Lease => ({ ...hold, ref: "", renew: async () => {} });
export const mockClient = (lock: Lock): Pick<Client, "lock"> => ({ lock: async () => lock });
export const ttlOf = ({ ttl }: LeaseOptions): number => ttl;
export const toRecord = (options: CampaignOptions): Record<string, unknown> => options;
export const retryable: Record<ErrorCode, boolean> = {
  "not-acquired": true,
  "already-held": false,
  deadlock: true,
  "wrong-kind": false,
  "not-held": false,
  lost: true,
  broken: false,
  released: false,
  invalid: false,
  limit: true,
  unauthenticated: false,
  forbidden: false,
  tls: false,
  unsupported: false,
  "wrong-cluster": false,
  unavailable: true,
  closed: false,
  refused: false,
};

test("the constructor and all calls can share one options object", async (t) => {
  const warnings = recordWarnings(t);
  const options = { endpoints, ttl: TTL, timeout: TTL, wait: 0, shared: true, signal: t.signal, host: "web" };
  await using client = new Client(options);
  const lock = await client.lock(t.name, options);
  await lock.setValue("value", options);
  assert.equal((await client.get(t.name, options))?.holders[0]?.mode, "shared");
  await lock.release(options);
  await client.withLock(t.name, () => {}, options);
  await client.lock(t.name);
  for (const key of ["wait", "shared", "signal", "host"])
    assert(warnings.includes(`new Client: unknown option '${key}' is ignored`), key);
});

test("the constructor accepts the configuration of an application", async (t) => {
  recordWarnings(t);
  const [host, port] = endpoints.split(":");
  const configurations: object[] = [
    { name: "api", port: 3000 },
    { host: "localhost", port: "8080" },
    { host: "0.0.0.0", port: 31_415 },
    { host, port: Number(port) },
    { url: `tcp://${endpoints}` },
    { url: "postgres://db/app", database: "app", user: "app", password: "secret" },
    { endpoints, endpoint: "/api", key: "jobs/nightly", prefix: "jobs/", namespace: "production", ssl: false },
    { ttl: TTL, ttlSeconds: TTL / 1000, sessionTimeout: 1 },
    { retries: 3, requestTimeout: 1, clientId: "api", leaseTtl: TTL, dbFile: "app.db", session: {}, priority: 1 },
  ];
  for (const configuration of configurations) {
    await using client = new Client(configuration);
    assert(await client.tryLock(t.name), inspect(configuration));
  }
});

test("calls accept keys that cannot change the result", async (t) => {
  recordWarnings(t);
  await using client = new Client({ ttl: TTL });
  const lockOptions: unknown[] = [
    false, // as in isReader && { shared: true }
    { wait: 0, waitMs: 0, timeout: 1, retries: 3 },
    { slots: 2, concurrency: 2 },
    { slots: 2, slotCount: 1, errorCount: 3, account: 2 },
    { slots: 2, count: 2, permits: 2 },
    { Count: 2, delay: 0, mode: "write" },
    { signal: t.signal, controller: {} },
    { blocking: true, readonly: false, identity: "job" },
  ];
  for (const options of lockOptions) await (await client.lock(t.name, options as object)).release();
  assert(await client.tryLock(t.name, { retries: 0, blocking: false } as object));
  assert(await client.get(t.name, { timeout: 1 } as object));
});

/** Runs a call twice, and checks that it emits a matching warning exactly once. */
async function assertWarnsOnce(warnings: unknown[], pattern: RegExp, call: () => unknown): Promise<void> {
  warnings.length = 0;
  await call();
  await call();
  assert.equal(warnings.filter((each) => pattern.test(String(each))).length, 1, inspect([pattern, warnings]));
}

test("settings that are safe to ignore cause one warning", async (t) => {
  const warnings = recordWarnings(t);
  const cases: [RegExp, object][] = [
    [/did you mean ttl/, { TTL: 5000 }],
    [/did you mean credential/, { credentials: "secret" }],
    [/lock name/, { keyPrefix: "app:" }],
    [/each call/, { atLeast: 300 }],
    [/'lockTimeout'/, { lockTimeout: 300 }],
    [/'slots'/, { slots: 2, grace: NaN }],
    [/'uri'/, { uri: "/api" }],
    [/invalid program/, { program: {} }],
  ];
  for (const [pattern, options] of cases) {
    await assertWarnsOnce(warnings, pattern, async () => {
      await using client = new Client(options);
      await client.withLock(t.name, () => {});
    });
  }
  await assertWarnsOnce(warnings, /invalid tls .* read as true/, () => new Client({ tls: "" } as object).close());
  process.env.LOCKD_CREDENTIAL = "secret";
  t.after(() => delete process.env.LOCKD_CREDENTIAL);
  await assertWarnsOnce(warnings, /"LOCKD_CREDENTIAL" is ignored/, () => new Client().close());
});

test("arguments that are safe to ignore cause one warning", async (t) => {
  const warnings = recordWarnings(t);
  await using client = new Client({ ttl: TTL });
  const lease = await client.lease(`${t.name}/lease`, { ttl: TTL });
  const cases: [RegExp, unknown, string?][] = [
    [/got Number/, 300],
    [/use wait/, { retryCount: 3 }],
    [/did you mean wait/, { waitMs: 300 }],
    [/use shared/, { mode: "read" }],
    [/use slots/, { permits: 3 }],
    [/use client.lease/, { ttl: 60_000, wait: 1000 }],
    [/use signal/, { abortSignal: AbortSignal.abort() }],
    [/'endpoints'/, { endpoints: [endpoints] }],
    [/invalid parent/, { parent: "jobs" }],
    [/invalid onQueued/, { onQueued: false }],
    [/invalid timeout/, { timeout: "soon" }],
    [/invalid shared .* read as true/, { shared: "read" }, "shared"],
  ];
  for (const [pattern, options, mode = "exclusive"] of cases) {
    await assertWarnsOnce(warnings, pattern, async () => {
      await using _ = await client.lock(t.name, options as object);
      assert.equal((await client.get(t.name))?.holders[0]?.mode, mode);
    });
  }
  await assertWarnsOnce(warnings, /by prefix/, () => client.list(t.name, { prefix: true } as object).next());
  await assertWarnsOnce(warnings, /^renew: .* got Number/, () => lease.renew(TTL as never));
});

test("timeout limits the wait, unless it is the timeout of the client", async (t) => {
  const warnings = recordWarnings(t);
  const settings = { ttl: TTL, timeout: TTL };
  await using client = new Client(settings);
  await client.lock(t.name);
  const options = { timeout: 1, ttl: TTL };
  const timedOut = { code: "not-acquired", message: /timed out/ };
  await assertWarnsOnce(warnings, /read as wait/, () =>
    assert.rejects(client.lock(t.name, options as object), timedOut),
  );
  await assert.rejects(
    client.withLock(t.name, () => {}, options as object),
    timedOut,
  );
  await assert.rejects(client.lease(t.name, options), timedOut);
  const onQueued = t.mock.fn();
  assert.equal(await client.tryLock(t.name, { ...settings, onQueued }), undefined);
  assert.equal(onQueued.mock.callCount(), 0);
});

test("a variable that the program passes as an option causes no warning", async (t) => {
  const warnings = recordWarnings(t);
  process.env.LOCKD_ADDR = endpoints;
  t.after(() => delete process.env.LOCKD_ADDR);
  await new Client({ endpoints: process.env.LOCKD_ADDR }).close();
  assert.deepEqual(warnings, []);
});
