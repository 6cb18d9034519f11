// Tests for lockd/guard. integrations/fencing tests it together with the guards of other languages.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { FencedObject, Gate, Holders, headers, StaleTokenError } from "../src/guard.js";
import { Client, LockdError } from "../src/index.js";
import { shareable } from "../src/shareable.js";

/** Confirms every token, as late responses can, so that only the fence rejects one. */
const allValid = { validTokens: async (_: string, tokens: readonly number[]) => [...tokens] };

async function serve(t: TestContext, listener: RequestListener): Promise<URL> {
  const server = createServer(listener).listen(0, "127.0.0.1");
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  return new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`);
}

async function status(url: URL, token: number | string): Promise<number> {
  const response = await fetch(url, { headers: { "Lockd-Token": String(token) } });
  await response.text();
  return response.status;
}

test("a gate rejects tokens below the highest floor of each resource", async () => {
  const gate = new Gate(allValid);
  await gate.admit("a", { token: 7, floor: 5 });
  await gate.admit("a", { token: 5n, floor: 1 });
  await assert.rejects(gate.admit("a", { token: "4" }), StaleTokenError);
  await gate.admit("b", { token: 4 });
  await assert.rejects(gate.admit("b", { token: 3 }), LockdError);
  gate.forget("a");
  await gate.admit("a", { token: 1 });
});

test("a gate limits its fences", async () => {
  const gate = new Gate(allValid);
  for (let i = 0; i <= 100_000; i++) await gate.admit(String(i), { token: 2 });
  await gate.admit("0", { token: 1 });
});

test("invalid arguments are rejected", async () => {
  assert.throws(() => new Gate(undefined as never), /use new Gate\(client\)/);
  const gate = new Gate(allValid);
  for (const token of [undefined, Number.NaN, -1, 1.5, 2 ** 53, "", "0x10", 2n ** 64n, [1]])
    await assert.rejects(gate.admit("a", { token } as never), { code: "invalid", message: /token/ });
  await assert.rejects(gate.admit("a", 5 as never), /invalid hold/);
  await assert.rejects(gate.admit(undefined as never, { token: 1 }), /invalid resource/);
  assert.throws(() => headers({ token: 1, floor: 2 }), /invalid floor/);
  assert.throws(() => new FencedObject("s3://bucket/key"), /invalid object URL/);
  assert.throws(() => new FencedObject("http://127.0.0.1/a", { send: fetch } as never), /unknown option 'send'/);
  await assert.rejects(gate.run("a", { token: 1 }, assert.fail, { timeout: 1 } as never), /unknown option 'timeout'/);
});

test("run serializes calls, checks the token after waiting, and survives errors and aborts", async () => {
  const gate = new Gate(allValid);
  const [finish, stop] = [Promise.withResolvers<void>(), new AbortController()];
  const order: number[] = [];
  const run = (token: number, signal?: AbortSignal) => gate.run("a", { token }, () => order.push(token), { signal });
  const first = assert.rejects(
    gate.run("a", { token: 1 }, () => finish.promise),
    /failed/,
  );
  const [aborted, next, stale] = [run(9, stop.signal), run(3), assert.rejects(run(2), StaleTokenError)];
  stop.abort();
  await assert.rejects(aborted, { name: "AbortError" });
  assert.equal(await gate.run("b", { token: 1 }, () => "independent"), "independent");
  await setImmediate();
  assert.equal(order.length, 0);
  finish.reject(new Error("failed"));
  await Promise.all([first, next, stale, run(4)]);
  assert.deepEqual(order, [3, 4]);
});

test("a handler keeps its resource after the client disconnects", async (t) => {
  const gate = new Gate(allValid);
  const [started, disconnected, finish] = [
    Promise.withResolvers<void>(),
    Promise.withResolvers<void>(),
    Promise.withResolvers<void>(),
  ];
  const handler = gate.serialize("a", async (_, response) => {
    response.on("close", disconnected.resolve);
    started.resolve();
    await finish.promise; // a slow write; the handler never responds
  });
  const url = await serve(t, handler);
  const socket = connect(Number(url.port), url.hostname);
  socket.write("GET / HTTP/1.1\r\nHost: a\r\nLockd-Token: 1\r\n\r\n".repeat(2));
  await started.promise;
  socket.destroy();
  await disconnected.promise;
  const work = t.mock.fn();
  const next = gate.run("a", { token: 2 }, work);
  await setImmediate();
  assert.equal(work.mock.callCount(), 0);
  finish.resolve();
  await next;
});

test("a handler that uses callbacks keeps its resource until it responds", async (t) => {
  const gate = new Gate(allValid);
  const started = Promise.withResolvers<() => void>();
  const url = await serve(
    t,
    gate.serialize("a", (_, response) => started.resolve(() => response.end())),
  );
  const request = status(url, 1);
  const respond = await started.promise;
  const work = t.mock.fn();
  const next = gate.run("a", { token: 2 }, work);
  await setImmediate();
  assert.equal(work.mock.callCount(), 0);
  respond();
  assert.deepEqual(await Promise.all([request, next]), [200, undefined]);
});

test("the middleware of a gate passes on only admitted requests", async (t) => {
  const middleware = new Gate(allValid).middleware((request) => request.url ?? "");
  const url = await serve(t, (request, response) => middleware(request, response, () => response.end()));
  const statuses: number[] = [];
  for (const token of ["", "x", 2, 1, 2]) statuses.push(await status(url, token));
  assert.deepEqual(statuses, [428, 400, 200, 412, 200]);
  assert.equal(await status(new URL("other", url), 1), 200);
});

test("every request is verified with the cluster", async (t) => {
  await using client = new Client({ ttl: 600_000 });
  const middlewares = [new Holders(client, t.name).middleware(), new Gate(client).middleware(t.name)];
  const listeners: RequestListener[] = [
    new Gate(client).serialize(t.name, (_, response) => response.end()),
    ...middlewares.map(
      (pass): RequestListener =>
        (request, response) =>
          pass(request, response, () => response.end()),
    ),
  ];
  const urls = await Promise.all(listeners.map((listener) => serve(t, listener)));
  const expect = async (token: number, want: number) =>
    assert.deepEqual(await Promise.all(urls.map((url) => status(url, token))), [want, want, want]);

  const first = await client.lock(t.name);
  await first.release();
  const second = await client.lock(t.name);
  await expect(first.token, 412); // the first request after a restart
  await expect(Number.MAX_SAFE_INTEGER, 412); // must not raise the fence
  await expect(second.token, 200);
  await second.release();
  const third = await client.lock(t.name);
  await expect(second.token, 412); // another process has served the third holder
  await expect(third.token, 200);
  await third.release();
  await client.close();
  await expect(third.token, 503);
});

/** Returns the guards of a client whose queries the test answers. */
function pendingGuards() {
  const queries: PromiseWithResolvers<number[]>[] = [];
  const validTokens = () => {
    const query = Promise.withResolvers<number[]>();
    queries.push(query);
    return query.promise;
  };
  shareable.add(validTokens);
  const [holders, gate] = [new Holders({ validTokens }, "a"), new Gate({ validTokens })];
  const guards = [
    (token: number, signal?: AbortSignal) => holders.admit(token, { signal }),
    (token: number, signal?: AbortSignal) => gate.admit("a", { token, floor: 1 }, { signal }),
  ];
  return { queries, guards };
}

test("concurrent requests share a query that starts after their arrival", async () => {
  const { queries, guards } = pendingGuards();
  for (const admit of guards) {
    const first = admit(2);
    const later = Promise.allSettled(Array.from({ length: 7 }, () => admit(2)));
    queries.shift()?.resolve([2]);
    await first;
    await setImmediate();
    assert.equal(queries.length, 1);
    queries.shift()?.resolve([]);
    assert((await later).every((each) => each.status === "rejected" && each.reason instanceof StaleTokenError));
  }
});

test("a request that is aborted or stuck does not affect the others", async () => {
  const { queries, guards } = pendingGuards();
  for (const admit of guards) {
    const stop = [new AbortController(), new AbortController()];
    const aborted = stop.map(({ signal }) => assert.rejects(admit(2, signal), { name: "AbortError" }));
    const [patient, other] = [admit(2), admit(3)];
    queries.pop()?.resolve([3]);
    await other;
    for (const controller of stop) {
      controller.abort(); // Its request has started the running query.
      await setImmediate();
    }
    assert.equal(queries.length, 3);
    queries.splice(0).at(-1)?.resolve([2]);
    await Promise.all([...aborted, patient]);
  }
});

test("a slow query does not hold up the next one", { timeout: 30_000 }, async (t) => {
  const { queries, guards } = pendingGuards();
  for (const admit of guards) {
    const [slow, next] = [admit(2), admit(2)];
    while (queries.length < 2) await setImmediate(undefined, { signal: t.signal });
    queries.pop()?.resolve([2]);
    await next;
    queries.pop()?.resolve([2]);
    await slow;
  }
});

test("the queries of the client itself are shared", () => {
  assert(shareable.has(Client.prototype.validTokens));
});

test("a wrapper of the client runs in the context of each request", async (t) => {
  const tenant = new AsyncLocalStorage<string>();
  class TenantClient extends Client {
    override validTokens(name: string, tokens: readonly number[]): Promise<number[]> {
      return super.validTokens(`${tenant.getStore()}/${name}`, tokens);
    }
  }
  await using subclass = new TenantClient();
  await using patched = new Client();
  await using lock = await subclass.lock(`a/${t.name}`);
  const validTokens = subclass.validTokens.bind(subclass);
  const gates = [subclass, patched, { validTokens }].map((client) => new Gate(client));
  patched.validTokens = validTokens;
  for (const gate of gates) {
    const results = await Promise.allSettled(
      ["a", "a", "b"].map((id) => tenant.run(id, () => gate.admit(t.name, lock))),
    );
    assert.deepEqual(
      results.map(({ status }) => status),
      ["fulfilled", "fulfilled", "rejected"],
    );
  }
});

test("a query ends during an outage", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const gate = new Gate({
    async validTokens(_name, _tokens, options) {
      await once(options?.signal as AbortSignal, "abort"); // a client retries until then
      throw new Error("aborted");
    },
  });
  const admitted = gate.admit("a", { token: 1 });
  t.mock.timers.runAll();
  await assert.rejects(admitted, { code: "unavailable" });
});

test("object errors state the cause and omit the signature", async (t) => {
  const fenced = "lockd-fence 5\r\ndata";
  for (const [get, put, etag, body, expected] of [
    [200, 200, "e", "lockd-fence 8\n", "stale token"],
    [200, 200, "e", "5\ndata", "does not start"],
    [200, 200, "e", "lockd-fence -1\n", "does not start"],
    [200, 200, "e", "", "does not start"],
    [200, 200, "", fenced, "no ETag"],
    [403, 200, "", "AccessDenied", "AccessDenied.*s3:ListBucket"],
    [404, 404, "", "NoSuchBucket", "NoSuchBucket"],
    [200, 500, "e", fenced, "status 500"],
    [200, 409, "e", fenced, "concurrent modifications"],
    [200, 303, "e", fenced, "redirect"],
    [0, 0, "", "", "other side closed"],
  ] as const) {
    const url = await serve(t, (request, response) => {
      if (get === 0) request.socket.end();
      else response.writeHead(request.method === "GET" ? get : put, { ETag: etag, Location: "/moved" }).end(body);
    });
    await assert.rejects(new FencedObject(`${url}a?signature`).read(7), (error: Error) => {
      assert.match(error.message, new RegExp(expected));
      assert.doesNotMatch(error.message, /signature/);
      return error instanceof StaleTokenError === (expected === "stale token");
    });
  }
});

test("an object write is conditional and limited in size", async () => {
  let stored: Buffer | undefined;
  let beforePut = async (): Promise<unknown> => undefined;
  const object = new FencedObject("http://127.0.0.1/a", {
    async fetch(_, init) {
      if (init.method === "PUT") await beforePut();
      const ETag = stored?.toString("hex") ?? "";
      if (init.method === "GET") return new Response(stored, { status: stored ? 200 : 404, headers: { ETag } });
      const conditions = new Headers(init.headers);
      if ((stored && conditions.has("If-None-Match")) || (conditions.get("If-Match") ?? ETag) !== ETag)
        return new Response(null, { status: 412 });
      stored = init.body as Buffer;
      return new Response();
    },
  });
  for (const token of [1, 2]) {
    beforePut = () => {
      beforePut = async () => undefined;
      return object.read(token + 1);
    };
    await assert.rejects(object.write(token, "late"), StaleTokenError);
  }
  const data = Buffer.from("a\r\n\x00\xff", "latin1");
  await object.write(3, data);
  assert.deepEqual(await object.read(4), data);
  await object.write(4, "");
  assert.equal(String(stored), "lockd-fence 4\n");
  await assert.rejects(object.write(4, Buffer.alloc(64 << 20)), { code: "limit" });
});
