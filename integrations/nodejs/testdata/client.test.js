// Jest runs this file in a separate VM context.

const { once } = require("node:events");
const { createServer } = require("node:net");
const { runInThisContext } = require("node:vm");
const { Client, LockdError } = require("lockd");

jest.setTimeout(120_000);

test("bytes from both realms are accepted", async () => {
  const client = new Client();
  for (const value of [Buffer.from("a"), Uint8Array.of(97), runInThisContext("Uint8Array.of(97)")]) {
    const read = async () => (await client.leader("jest/bytes")).value.toString();
    expect(await client.withLock("jest/bytes", read, { value })).toBe("a");
  }
  await client.close();
});

test("disposal releases a lock, and errors belong to the test's realm", async () => {
  const client = new Client();
  const lock = await client.lock("jest/dispose");
  await lock[Symbol.asyncDispose]();
  expect(await client.leader("jest/dispose")).toBeUndefined();
  await client[Symbol.asyncDispose]();
  const error = await client.lock("jest/dispose").catch((reason) => reason);
  expect(error).toBeInstanceOf(LockdError);
  expect(error).toBeInstanceOf(Error);
});

test("fake timers neither stop nor advance the client", async () => {
  jest.useFakeTimers();
  const states = [];
  const client = new Client({ ttl: 600_000, onSession: (state) => states.push(state) });
  const lock = await client.lock("jest/timers");
  expect(states).toEqual(["open"]);
  expect(jest.getTimerCount()).toBe(0);
  jest.advanceTimersByTime(3_600_000);
  expect(lock.held).toBe(true);
  await client.close();
});

test("a call times out under fake timers, with the message of the socket error", async () => {
  jest.useFakeTimers();
  const server = createServer((socket) => socket.once("data", () => socket.resetAndDestroy())).listen(0, "127.0.0.1");
  await once(server, "listening");
  const client = new Client({ endpoints: `127.0.0.1:${server.address().port}`, timeout: 50 });
  let error;
  do error = await client.get("a").catch((reason) => reason);
  while (!error.message.includes("ECONNRESET"));
  expect(error.message).toMatch(/\d: read ECONNRESET/);
  await client.close();
  server.close();
});
