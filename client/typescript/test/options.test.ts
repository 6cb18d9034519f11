// Tests for arguments that only plain JavaScript can pass. typescript_test.go starts the node.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { inspect } from "node:util";
import { Client } from "../src/client.js";
import { checkClientOptions } from "../src/client-options.js";
import { parseDuration } from "../src/duration.js";

const TTL = 600_000;
const ADDRESS = "127.0.0.9:1";
const SECRET = "s3cret";

/** Calls a method without type checking, and starts the result if it is an iterator. */
async function call(target: object, method: string, ...args: unknown[]): Promise<unknown> {
  const result: Promise<unknown> | AsyncGenerator = Reflect.get(target, method).apply(target, args);
  return await (Symbol.asyncIterator in result ? result.next() : result);
}

function recordWarnings(t: TestContext): unknown[] {
  const warnings: unknown[] = [];
  t.mock.method(process, "emitWarning", (message: unknown) => warnings.push(message));
  return warnings;
}

function isInvalid(message: RegExp, args: unknown[]): (error: Error & { code?: string }) => boolean {
  return (error) => {
    assert.equal(error.code, "invalid", inspect([args, error]));
    assert.match(error.message, message);
    assert(!error.message.includes(SECRET), error.message);
    return true;
  };
}

test("durations can be text", () => {
  const valid = { "0": 0, "250ms": 250, "1.1s": 1100, " 10 min ": 600_000, "1d12h": 129_600_000, "1h 30m": 5_400_000 };
  for (const [text, milliseconds] of Object.entries(valid)) assert.equal(parseDuration(text), milliseconds, text);
  for (const text of ["", "30", "s", "-1s", "1h30", "1M", "1y", "1,5s", "1e3s", "5s!", "9".repeat(1e6)])
    assert.equal(parseDuration(text), NaN, text.slice(0, 20));
});

test("every duration option accepts text", async (t) => {
  await using client = new Client({ ttl: "10m", grace: "5 min", timeout: "1m" });
  await using lock = await client.lock(t.name, { lockDelay: "1s" });
  assert(lock.remaining > 60_000 && lock.remaining < 300_000);
  await assert.rejects(client.lock(t.name, { wait: "1ms" }), { code: "not-acquired" });
  const lease = await client.lease(`${t.name}/lease`, { ttl: "1h" });
  const days = ({ remaining }: { remaining: number }) => Math.round(remaining / 86_400_000);
  await lease.renew({ ttl: "1d" });
  assert.equal(days(lease), 1);
  assert.equal(days(await client.renewLease(lease.ref, { ttl: "2d" })), 2);
  assert.equal(days(await client.takeLease(lease.ref, { ttl: "3d" })), 3);
});

test("the constructor accepts an address", async (t) => {
  assert.deepEqual(checkClientOptions([[ADDRESS]]), { endpoints: [ADDRESS] });
  assert.deepEqual(checkClientOptions([undefined, { tls: "false" }]), { tls: false });
  const { LOCKD_ENDPOINTS: endpoints } = process.env;
  process.env.LOCKD_ENDPOINTS = ADDRESS;
  t.after(() => Object.assign(process.env, { LOCKD_ENDPOINTS: endpoints }));
  await using client = new Client(endpoints, { identity: "second argument" });
  await client.lock(t.name);
  assert.equal((await client.leader(t.name))?.identity, "second argument");
});

test("the constructor rejects settings that are unsafe to ignore", () => {
  const cases: [RegExp, ...unknown[]][] = [
    [/got Number.*new Client\("host:port"\)/, 7400, "127.0.0.9"],
    [/got Number/, "127.0.0.9", 7400],
    [/got Null/, null],
    [/got URL/, new URL(`tcp://${ADDRESS}`)],
    [/got Promise/, Promise.resolve({})],
    [/got Map/, new Map([["endpoints", ADDRESS]])],
    [/unexpected Object/, {}, { endpoints: ADDRESS }],
    [/differ/, ADDRESS, { endpoints: "127.0.0.9:2" }],
    [/invalid endpoints/, { endpoints: 7400 }],
    [/invalid endpoints/, [{ host: "127.0.0.9", password: SECRET }]],
    [/'endpoint' \(did you mean endpoints/, { endpoint: ADDRESS }],
    [/'LOCKD_ENDPOINTS' \(use endpoints/, { LOCKD_ENDPOINTS: ADDRESS }],
    ...["host", "hosts", "url", "address", "servers", "socket", "port"].map((key): [RegExp, object] => [
      new RegExp(`'${key}' \\(use endpoints`),
      { [key]: ADDRESS },
    ]),
    [/'port'/, "127.0.0.9", { port: 7500 }],
    [/did you mean caFile/, { tls: true, ca_file: "ca.pem" }],
    [/use tls/, { tls: true, ssl: { ca: SECRET } }],
    [/use tls/, { tls: true, cert: SECRET, key: SECRET }],
    [/'host'/, { host: process.env.LOCKD_ENDPOINTS?.split(":")[0], port: 1 }],
    [/'url'/, { url: `tls://${process.env.LOCKD_ENDPOINTS}` }],
    [/'host'/, { host: "127.0.0.9", port: 443 }],
    [/'config'/, { config: { endpoints: ADDRESS } }],
    [/use tls/, { tls: true, ca: SECRET }],
    [/invalid ttl '5000'.*unit/, { ttl: "5000" }],
    [/invalid tls/, { tls: SECRET }],
    [/invalid tls/, { tls: "none" }],
    [/next to tls/, { tls: { caFile: "ca.pem" } }],
    [/invalid onSession/, { onSession: true }],
  ];
  for (const [message, ...args] of cases)
    assert.throws(() => Reflect.construct(Client, args), isInvalid(message, args), inspect(args));
});

test("calls reject arguments that are unsafe to ignore, before any effect", async (t) => {
  await using client = new Client({ ttl: TTL, timeout: 60_000 });
  const lease = await client.lease("options/lease", { ttl: TTL });
  const lock = await client.lock("options/lock");
  const { name } = t;
  const work = t.mock.fn();
  const lockOptions: [RegExp, unknown][] = [
    [/got String/, "other name"],
    [/got Array/, ["other name"]],
    [/did you mean atLeast/, { at_least: 300 }],
    ...["weight", "slotCount", "slot_count", "Count", "cout", "permits", "n"].map((key): [RegExp, object] => [
      /(use|mean) count/,
      { slots: 3, [key]: 2 },
    ]),
    [/use lockDelay/, { delay: 300 }],
    [/use atLeast/, { minimumHold: 300 }],
    [/omit shared and slots/, { shared: true, mode: "write" }],
    [/omit shared and slots/, { slots: 3, exclusive: true }],
    [/listen to/, { onBreak: work }],
    [/new Client/, { endpoints: ADDRESS }],
    ...["exclusive", "w", "rw", "x", "read-write"].map((shared): [RegExp, object] => [/invalid shared/, { shared }]),
    [/did you mean lockDelay/, { lock_delay: 300 }],
    [/listen to the signal/, { onLost: work }],
    [/invalid wait NaN/, { wait: NaN }],
    [/invalid slots NaN/, { slots: NaN }],
    [/invalid signal type 'AbortController'/, { signal: new AbortController() }],
    [/invalid value type/, { value: Uint16Array.of(256) }],
  ];
  const cases: [RegExp, object, string, ...unknown[]][] = [
    [/withLock\(name, work\)/, client, "lock", name, work],
    [/unexpected Function/, client, "lock", name, {}, work],
    [/invalid work/, client, "withLock", name],
    [/no generator/, client, "withLock", name, function* () {}],
    [/no generator/, client, "withLock", name, {}, async function* () {}],
    [/did you mean ttl/, lease, "renew", { tll: 2 * TTL }],
    [/did you mean after/, lease, "release", { afterMs: TTL }],
    [/use after/, client, "releaseLease", lease.ref, { delay: "1m" }],
    [/got String/, lease, "release", "1m"],
    [/got Number/, client, "releaseLease", lease.ref, 30, { signal: t.signal }],
    [/unexpected Object/, lease, "release", t.signal, { after: "1m" }],
    [/only a lease/, lock, "release", { after: "1m" }],
    [/only a lease/, lock, "release", { delay: "60" }],
    [/got Number/, client, "withLock", name, 5000, work],
    [/invalid ttl undefined/, client, "lease", name],
    [/invalid atLeast/, client, "lease", name, { ttl: TTL, atLeast: TTL }],
    [/call renew/, client, "lease", name, { ttl: TTL, autoKeepAlive: true }],
    [/got Number/, lease, "renew", 2 * TTL],
    [/use ttl/, lease, "renew", { duration: 2 * TTL }],
    [/new Client/, client, "checkToken", name, 1, { endpoints: ADDRESS }],
    [/for await/, client, "observe", name, work],
    [/the options are/, client, "breakLock", lock.name, lock.token, { label: "" }],
    [/either grace or now/, client, "breakLock", lock.name, lock.token, { grace: "1s", now: true }],
    [/invalid waiter/, lock, "handOver", { timeout: 1 }],
  ];
  for (const [message, options] of lockOptions) {
    for (const method of ["lock", "tryLock", "lease", "campaign"]) cases.push([message, client, method, name, options]);
    cases.push([message, client, "withLock", name, work, options]);
  }
  for (const [message, target, method, ...args] of cases)
    await assert.rejects(call(target, method, ...args), isInvalid(message, args), inspect([method, args]));
  assert.equal(await client.get(name), undefined);
  assert.equal(work.mock.callCount(), 0);
  assert(lock.held && lease.held);
});

test("unambiguous arguments are honored", async (t) => {
  await using client = new Client({ ttl: TTL });
  for (const shared of ["false", "0", 0, "", null, "true", 1]) {
    const name = `${t.name}/${inspect(shared)}`;
    await call(client, "lock", name, { shared });
    assert.equal(
      (await client.get(name))?.holders[0]?.mode,
      shared === "true" || shared === 1 ? "shared" : "exclusive",
    );
  }
  await assert.rejects(call(client, "lock", t.name, AbortSignal.abort()), { name: "AbortError" });
  const value = await call(
    client,
    "withLock",
    t.name,
    { value: "x" },
    async () => (await client.leader(t.name))?.value,
  );
  assert.equal(String(value), "x");
});

test("a release accepts an exit code, an index and the options of the request", async (t) => {
  recordWarnings(t);
  await using client = new Client({ ttl: TTL });
  for (const args of [[1], [1, null], [0], [{ after: 0 }]]) {
    await call(await client.lock(t.name, { wait: 0 }), "release", ...args);
    await call(await client.lease(t.name, { wait: 0, ttl: TTL }), "release", ...args);
  }
  const { ref } = await client.lease(t.name, { wait: 0, ttl: TTL });
  await call(client, "releaseLease", ref, 1, ["", ref]);
  const options = { wait: 0, lockDelay: 300 };
  await call(await client.lock(t.name, options), "release", options);
  assert.equal(await client.get(t.name), undefined);
});

test("a misspelled preference causes a warning that lists the values", async (t) => {
  const warnings = recordWarnings(t);
  await using client = new Client({ prefer: "leaders" as "leader" });
  await client.get(t.name);
  assert.deepEqual(warnings, ['invalid prefer is ignored (use "leader" or "learners")']);
});

test("harmless input causes one warning", async (t) => {
  const warnings = recordWarnings(t);
  const shared = { endpoints: process.env.LOCKD_ENDPOINTS, ttl: TTL, trace: true, port: undefined };
  await using client = new Client(shared);
  for (let i = 0; i < 2; i++) await call(await client.lock(t.name, { ...shared, wait: 0 }), "release", "SIGTERM", 15);
  await call(client, "get", t.name, { wait: 0 });
  await call(client, "get", t.name, 0, [t.name]);
  assert.deepEqual(warnings, [
    "new Client: unknown option 'trace' is ignored",
    "lock: unknown option 'trace' is ignored",
    "release: expected an options object, got String (the last argument is { signal, outcome, exitCode, message })",
    "get: unknown option 'wait' is ignored",
  ]);
});
