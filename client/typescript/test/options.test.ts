// Tests for arguments that only plain JavaScript can pass. typescript_test.go starts the node.

import assert from "node:assert/strict";
import { test } from "node:test";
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
  assert.deepEqual(checkClientOptions([undefined, { tls: false }]), { tls: false });
  const { LOCKD_ENDPOINTS: endpoints } = process.env;
  process.env.LOCKD_ENDPOINTS = ADDRESS;
  t.after(() => Object.assign(process.env, { LOCKD_ENDPOINTS: endpoints }));
  await using client = new Client(endpoints, { identity: "second argument" });
  await client.lock(t.name);
  assert.equal((await client.leader(t.name))?.identity, "second argument");
});

test("the constructor rejects unknown options, wrong types and misplaced arguments", () => {
  const cases: [RegExp, ...unknown[]][] = [
    [/got Number.*new Client\("host:port"\)/, 7400, "127.0.0.9"],
    [/got Number/, "127.0.0.9", 7400],
    [/got Boolean/, false],
    [/got URL/, new URL(`tcp://${ADDRESS}`)],
    [/got Promise/, Promise.resolve({})],
    [/got Map/, new Map([["endpoints", ADDRESS]])],
    [/unexpected Object/, {}, { endpoints: ADDRESS }],
    [/unexpected Object/, ADDRESS, {}, { ttl: TTL }],
    [/differ/, ADDRESS, { endpoints: "127.0.0.9:2" }],
    [/invalid endpoints/, { endpoints: 7400 }],
    [/invalid endpoints/, { endpoints: "7400" }],
    [/invalid endpoints/, [{ host: "127.0.0.9", password: SECRET }]],
    [/'endpoint' \(did you mean endpoints/, { endpoint: ADDRESS }],
    ...["host", "hosts", "url", "address", "servers", "socket", "port", "LOCKD_ENDPOINTS"].map(
      (key): [RegExp, object] => [new RegExp(`'${key}' \\(use endpoints`), { [key]: ADDRESS }],
    ),
    [/'port'/, ADDRESS, { port: 3000 }],
    [/'config' \(the options are endpoints, /, { config: { endpoints: ADDRESS } }],
    [/'TTL' \(did you mean ttl/, { TTL: 5000 }],
    [/did you mean credential\?/, { credentials: SECRET }],
    [/'password' \(use credential/, { password: SECRET }],
    [/lock name/, { keyPrefix: "app:" }],
    [/each call/, { atLeast: 300 }],
    [/did you mean caFile/, { tls: true, ca_file: "ca.pem" }],
    [/use tls/, { tls: true, ssl: { ca: SECRET } }],
    [/use tls/, { tls: true, cert: SECRET, key: SECRET }],
    [/use tls/, { tls: true, ca: SECRET }],
    [/invalid ttl '5000'.*unit/, { ttl: "5000" }],
    [/invalid grace NaN/, { grace: NaN }],
    [/invalid prefer 'leaders'.*"leader" or "learners"/, { prefer: "leaders" }],
    [/invalid program type/, { program: {} }],
    ...[SECRET, "", "false", 1].map((tls): [RegExp, object] => [/invalid tls type.*true, false or/, { tls }]),
    [/next to tls/, { tls: { caFile: "ca.pem" } }],
    [/did you mean servername/, { tls: { serverName: "a" } }],
    [/invalid onSession/, { onSession: true }],
  ];
  for (const [message, ...args] of cases)
    assert.throws(() => Reflect.construct(Client, args), isInvalid(message, args), inspect(args));
});

test("calls reject unknown options, wrong types and misplaced arguments, before any effect", async (t) => {
  await using client = new Client({ ttl: TTL, timeout: 60_000 });
  const lease = await client.lease("options/lease", { ttl: TTL });
  const lock = await client.lock("options/lock");
  const { name } = t;
  const work = t.mock.fn();
  const requestOptions: [RegExp, unknown][] = [
    [/got String/, "other name"],
    [/got Array/, ["other name"]],
    [/got Number/, 300],
    [/got Boolean/, false],
    [/got AbortSignal \(use \{ signal \}\)/, t.signal],
    [/got AbortController/, new AbortController()],
    [/'trace' \(the options are signal, /, { trace: true }],
    [/did you mean lockDelay/, { lock_delay: 300 }],
    [/use lockDelay/, { delay: 300 }],
    [/use signal/, { abortSignal: t.signal }],
    [/listen to the signal/, { onLost: work }],
    [/new Client/, { endpoints: process.env.LOCKD_ENDPOINTS }],
    [/invalid onQueued type/, { onQueued: false }],
    [/invalid signal type 'AbortController'/, { signal: new AbortController() }],
    [/invalid value type/, { value: Uint16Array.of(256) }],
  ];
  const lockOptions: [RegExp, unknown][] = [
    ...["weight", "slotCount", "slot_count", "Count", "cout", "permits"].map((key): [RegExp, object] => [
      /(slots and|mean) count/,
      { slots: 3, [key]: 2 },
    ]),
    [/'timeout' \(use wait/, { timeout: 60_000 }],
    [/'retryCount' \(use wait/, { retryCount: 3 }],
    [/did you mean wait/, { wait: 0, waitMs: 300 }],
    [/use shared/, { mode: "read" }],
    [/use shared/, { slots: 3, exclusive: true }],
    ...["exclusive", "true", "false", "", 0, 1].map((shared): [RegExp, object] => [
      /invalid shared type.*true or false/,
      { shared },
    ]),
    [/invalid parent type/, { parent: "jobs" }],
    [/invalid wait NaN/, { wait: NaN }],
    [/invalid slots NaN/, { slots: NaN }],
  ];
  const cases: [RegExp, object, string, ...unknown[]][] = [
    [/withLock\(name, work\)/, client, "lock", name, work],
    [/unexpected Function/, client, "lock", name, {}, work],
    [/did you mean atLeast/, client, "lock", name, { at_least: 300 }],
    [/use atLeast/, client, "lock", name, { minimumHold: 300 }],
    [/use client.lease/, client, "lock", name, { ttl: TTL }],
    [/invalid work/, client, "withLock", name],
    [/invalid work.*withLock\(name, work, /, client, "withLock", name, {}, work],
    [/no generator/, client, "withLock", name, function* () {}],
    [/no generator/, client, "withLock", name, async function* () {}],
    [/'shared'/, client, "lead", name, work, { shared: true }],
    [/invalid ttl undefined/, client, "lease", name],
    [/'atLeast' \(use ttl/, client, "lease", name, { ttl: TTL, atLeast: TTL }],
    [/'atMost' \(use ttl/, client, "lease", name, { ttl: TTL, atMost: TTL }],
    [/call renew/, client, "lease", name, { ttl: TTL, autoKeepAlive: true }],
    [/did you mean ttl/, lease, "renew", { tll: TTL }],
    [/got Number/, lease, "renew", TTL],
    [/use ttl/, lease, "renew", { duration: TTL }],
    [/did you mean after/, lease, "release", { afterMs: TTL }],
    [/use after/, client, "releaseLease", lease.ref, { delay: "1m" }],
    [/got String/, lease, "release", "1m"],
    [/got Number/, client, "releaseLease", lease.ref, 30, { signal: t.signal }],
    [/unexpected Object/, lease, "release", {}, { after: "1m" }],
    [/only a lease/, lock, "release", { after: "1m" }],
    [/only a lease/, lock, "release", { delay: "60" }],
    [/got Number/, lock, "release", 1],
    [/invalid signal type/, lock, "release", { signal: 1 }],
    [/invalid outcome undefined/, lock, "release", { message: "text" }],
    [/new Client/, client, "checkToken", name, 1, { endpoints: ADDRESS }],
    [/'timeout' \(use signal/, client, "get", name, { timeout: 1 }],
    [/got Number/, client, "get", name, 0, [name]],
    [/invalid liveness type/, client, "get", name, { liveness: "yes" }],
    [/'prefix' \(.*first argument/, client, "list", name, { prefix: true }],
    [/invalid prefix type/, client, "watch", name, { prefix: "jobs/" }],
    [/for await/, client, "observe", name, work],
    [/the options are/, client, "breakLock", lock.name, lock.token, { label: "" }],
    [/either grace or now/, client, "breakLock", lock.name, lock.token, { grace: "1s", now: true }],
    [/invalid waiter/, lock, "handOver", { timeout: 1 }],
    [/got String/, client, "shutdown", "SIGTERM", 15],
  ];
  for (const [message, options] of requestOptions) cases.push([message, client, "campaign", name, options]);
  for (const [message, options] of [...requestOptions, ...lockOptions]) {
    for (const method of ["lock", "tryLock", "lease"]) cases.push([message, client, method, name, options]);
    cases.push([message, client, "withLock", name, work, options]);
  }
  for (const [message, target, method, ...args] of cases)
    await assert.rejects(call(target, method, ...args), isInvalid(message, args), inspect([method, args]));
  assert.equal(await client.get(name), undefined);
  assert.equal(work.mock.callCount(), 0);
  assert(lock.held && lease.held);
});

test("an undefined option or argument, or null in place of the options, counts as absent", async (t) => {
  await using client = new Client({ ttl: TTL, port: undefined } as object);
  await call(client, "lock", t.name, { shared: undefined, mode: undefined, signal: null }, undefined);
  assert.equal((await client.get(t.name))?.holders[0]?.mode, "exclusive");
  const lock = await client.lock(`${t.name}/other`);
  await call(lock, "release", null);
  assert.equal(lock.held, false);
});

test("tls accepts the socket options of tls.connect", () => {
  const tls = { servername: "a", family: 4, keepAlive: true };
  assert.deepEqual(checkClientOptions([{ tls }]), { tls });
});
