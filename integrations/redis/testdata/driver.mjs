// Drives node-redlock and redis-semaphore over ioredis. driver_test.go describes the protocol.
//
// Usage: driver.mjs CA_FILE LIBRARY RESP_VERSION

import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import Redis from "ioredis";
import { Mutex } from "redis-semaphore";
import Redlock4 from "redlock4";
import Redlock5, { ExecutionError, Lock, ResourceLockedError } from "redlock5";

/**
 * @typedef {{ op: string, url: string, name: string, seconds: number, value: string }} Request
 * @typedef {{ ok: boolean, value?: string }} Response
 * @typedef {(client: Redis, request: Request) => Promise<Response>} Handler
 */

const [caFile, library, protocol] = process.argv.slice(2);

/** @type {Map<string, Redis>} */
const clients = new Map();

/** @param {string} url */
function connect(url) {
  if (!clients.has(url)) {
    const tls = url.startsWith("rediss:") ? { ca: readFileSync(caFile) } : undefined;
    const client = new Redis(url, { tls, protocol: Number(protocol) });
    client.on("error", (error) => console.error(error.message));
    clients.set(url, client);
  }
  return clients.get(url);
}

/** @type {Handler} */
async function redlock4(client, { op, name, seconds, value }) {
  const redlock = new Redlock4([client], { retryCount: 0 });
  // Redlock reports an error reply as an event, and then counts it as a rejection.
  let failure;
  redlock.on("clientError", (error) => {
    failure ??= error;
  });
  const held = new Redlock4.Lock(redlock, name, value, Number.POSITIVE_INFINITY);
  try {
    if (op === "acquire") return { ok: true, value: (await redlock.lock(name, seconds * 1000)).value };
    await (op === "extend" ? held.extend(seconds * 1000) : held.unlock());
    return { ok: true };
  } catch (error) {
    if (failure || !(error instanceof Redlock4.LockError)) throw failure ?? error;
    return { ok: false };
  }
}

/** @type {Handler} */
async function redlock5(client, { op, name, seconds, value }) {
  const redlock = new Redlock5([client], { retryCount: 0 });
  let failure;
  redlock.on("error", (error) => {
    if (!(error instanceof ResourceLockedError)) failure ??= error;
  });
  const held = new Lock(redlock, [name], value, [], Number.POSITIVE_INFINITY);
  try {
    if (op === "acquire") return { ok: true, value: (await redlock.acquire([name], seconds * 1000)).value };
    await (op === "extend" ? held.extend(seconds * 1000) : held.release());
    return { ok: true };
  } catch (error) {
    if (failure || !(error instanceof ExecutionError)) throw failure ?? error;
    return { ok: false };
  }
}

/** @type {Handler} */
async function semaphore(client, { op, name, seconds, value }) {
  const held = op === "acquire" ? {} : { identifier: value, acquiredExternally: true };
  const options = { lockTimeout: seconds * 1000, acquireAttemptsLimit: 1, refreshInterval: 0, ...held };
  const mutex = new Mutex(client, name, options);
  if (op === "release") {
    await mutex.release();
    return { ok: true };
  }
  // With acquiredExternally, tryAcquire refreshes the lock.
  return { ok: await mutex.tryAcquire(), value: mutex.identifier };
}

const handle = { redlock4, redlock5, semaphore }[library];
for await (const line of createInterface({ input: process.stdin })) {
  const request = JSON.parse(line);
  const response = await handle(connect(request.url), request).catch((error) => ({ error: String(error) }));
  console.log(JSON.stringify(response));
}
for (const client of clients.values()) client.disconnect();
