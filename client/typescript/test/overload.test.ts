// Tests of overload control, with a fake node that responds only when a test makes it.

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { type TestContext, test } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";
import { ignore, Scope } from "../src/abort.js";
import { Acquisition, MAX_PENDING } from "../src/acquire.js";
import { Backlog } from "../src/backlog.js";
import { Clock } from "../src/clock.js";
import { resolveConfig } from "../src/config.js";
import { Context } from "../src/context.js";
import { renewLease } from "../src/lease.js";
import type { Lock, SessionLock } from "../src/lock.js";
import type { LockOptions } from "../src/lock-options.js";
import type { Value } from "../src/msgpack.js";
import { WINDOW } from "../src/request-window.js";
import { ResponseTimer } from "../src/response-timer.js";
import { runOnce } from "../src/run-once.js";
import { Code, Fields, type Message, NO_ID, Type } from "../src/wire.js";

const TTL = 600_000;
const INTERRUPTED = 110;

/** The connection of a client whose clock the test controls. */
class FakeNode {
  readonly context = new Context({ ...resolveConfig({ ttl: TTL }), responseTimeout: TTL });
  readonly incarnation = NO_ID;
  readonly node = 1;
  readonly sent: Message[] = [];
  readonly close = ignore;
  readonly unref = ignore;
  now = 1;
  #next = Promise.withResolvers<Message>();

  static async start(t: TestContext): Promise<FakeNode> {
    const node = new FakeNode();
    const { context } = node;
    context.clock.now = () => node.now;
    t.mock.method(context.dialer, "dialPreferred", async () => node);
    t.after(() => Promise.all([context.close(), context.transport.close(context.closing.reason)]));
    void context.session(context.closing);
    await node.reply(await node.take(Type.Open), Code.OK);
    return node;
  }

  send(type: number, fields: Value[]): void {
    if (type !== Type.KeepAlive) this.sent.push({ type, fields: new Fields(fields) });
  }

  read(): Promise<Message> {
    this.#next = Promise.withResolvers();
    return this.#next.promise;
  }

  /** Returns the requests since the last call. A string stands for an Acquire of that lock. */
  async take(...want: (string | number)[]): Promise<Message[]> {
    await setImmediate();
    const describe = ({ type, fields }: Message) => (type === Type.Acquire ? fields.strings(3).join() : type);
    assert.deepEqual(this.sent.map(describe), want);
    return this.sent.splice(0);
  }

  async emit(type: number, ...fields: Value[]): Promise<void> {
    this.#next.resolve({ type, fields: new Fields(fields) });
    await setImmediate();
  }

  async reply(requests: Message[], code: number = Code.Granted): Promise<void> {
    for (const { fields } of requests) await this.emit(Type.Reply, fields.number(0), 1, 0, [code, fields.number(0)]);
  }

  async fail(requests: Message[], code: number): Promise<void> {
    for (const { fields } of requests) await this.emit(Type.Failure, fields.number(0), code, code !== INTERRUPTED);
  }

  lock(name: string, options: LockOptions = {}): Promise<SessionLock> {
    const lock = new Acquisition(this.context, name, options).lock();
    lock.catch(ignore);
    return lock;
  }

  lockEach(names: Iterable<string>): void {
    for (const name of names) void this.lock(name);
  }

  /** Sets a limit of one, and returns the request that uses it up. */
  async saturate(): Promise<Message[]> {
    this.lockEach("z");
    await this.emit(Type.Throttle, 1);
    return await this.take("z");
  }
}

function valuesOf(acquires: Message[]): string[] {
  return acquires.map(({ fields }) => fields.bytes(12).toString());
}

function acknowledged([request]: Message[]): [acked: number, waits: Fields] {
  assert(request);
  const header = request.fields.struct(2);
  return [header.number(2), header.struct(3)];
}

test("the backlog is FIFO until a caller gives up, and keeps the order for each lock", () => {
  const backlog = new Backlog<string>();
  const requests = ["a", "b", "ab", "cc", "bd", "d"];
  for (const [waited, now, want] of [
    [0, 1, requests],
    [10, 19, ["cc", "b", "a", "ab", "bd", "d"]],
    [0, 1, requests],
    [10, 20, requests],
  ] as const) {
    for (const names of requests) backlog.push(names, [...names], 0);
    backlog.remove(backlog.push("e", ["e"], 0));
    backlog.recordGiveUp(waited);
    const order = requests.map(() => backlog.pop(now));
    assert.deepEqual(order, want);
  }
});

test("the limit grows with replies, and ends when the client is idle", async (t) => {
  const node = await FakeNode.start(t);
  const first = await node.saturate();
  node.lockEach("abc");
  await node.take();
  await node.reply(first, Code.Queued);
  await node.reply(await node.take("a"));
  await node.reply(await node.take(..."bc"));
  node.lockEach("defghi");
  await node.take(..."defghi");
});

test("a new request does not overtake one that is leaving the backlog", async (t) => {
  const node = await FakeNode.start(t);
  await node.saturate();
  node.lockEach("a");
  (await node.context.session(node.context.closing)).commands.pacer.throttle(9);
  node.lockEach("b");
  await node.take(..."ab");
});

test("a full window admits a release, and then the newest request", async (t) => {
  const node = await FakeNode.start(t);
  const held = node.lock("a");
  await node.reply(await node.take("a"));
  const names = Array.from({ length: WINDOW }, (_, i) => `${i}`);
  const impatient = new AbortController();
  node.lockEach(names);
  void node.lock("b", { signal: impatient.signal });
  node.lockEach("cd");
  (await held).release().catch(ignore);
  node.now += 100;
  impatient.abort();
  await node.reply((await node.take(...names)).slice(0, 2));
  await node.take(Type.Release, "d");
});

test("a wait times out in the backlog only under a throttle", async (t) => {
  const unthrottled = await FakeNode.start(t);
  const names = Array.from({ length: WINDOW }, (_, i) => `${i}`);
  unthrottled.lockEach(names);
  void unthrottled.lock("late", { wait: 1 });

  const node = await FakeNode.start(t);
  const first = await node.saturate();
  void node.lock("a", { wait: 0 });
  const client = { withLock: (name: string, _: unknown, options: LockOptions) => node.lock(name, options) };
  const standby = runOnce("job", { atLeast: "1h", retryFailed: true, wait: "1ms", client: client as never }, ignore);
  await Promise.all([
    assert.rejects(node.lock("b", { wait: 1 }), { code: "unavailable", message: /^b: .*overloaded/ }),
    assert.rejects(standby(), { code: "unavailable", message: /^job: .*overloaded/ }),
  ]);
  Object.assign(node.context.config, { timeout: 1 });
  await assert.rejects(node.lock("c", { wait: 0 }), { code: "unavailable", message: /overloaded/ });
  await node.reply(first);
  await node.reply(await node.take("a"));
  await node.take();

  await unthrottled.reply((await unthrottled.take(...names)).slice(0, 1));
  await unthrottled.take("late");
});

test("pending calls share one listener on their signal", async (t) => {
  const node = await FakeNode.start(t);
  const stop = new AbortController();
  const { signal } = stop;
  void node.lock("a", { signal });
  await node.reply(await node.take("a"));
  assert.equal(getEventListeners(signal, "abort").length, 0);
  const [, ...pending] = [..."bcd"].map((name) => node.lock(name, { signal }));
  await node.reply((await node.take(..."bcd")).slice(0, 1));
  assert.equal(getEventListeners(signal, "abort").length, 1);
  stop.abort();
  for (const call of pending) await assert.rejects(call, { name: "AbortError" });
});

test("a client with too many pending requests rejects the next one", async (t) => {
  const node = await FakeNode.start(t);
  node.context.pendingAcquisitions = MAX_PENDING - 1;
  const last = node.lock("a");
  await assert.rejects(node.lock("b"), { kind: "unavailable", message: /overloaded/ });
  await node.reply(await node.take("a"));
  await last;
  node.lockEach("c");
  await node.take("c");
});

test("a timeout is busy only for a request that is queued on a working connection", async (t) => {
  const node = await FakeNode.start(t);
  const [first, second] = [new AbortController(), new AbortController()];
  const reason = new DOMException("too late", "TimeoutError");
  const queued = node.lock("a", { deadline: first.signal });
  const stranded = node.lock("b", { deadline: second.signal });
  const unanswered = node.lock("c", { deadline: first.signal });
  // The replies show that the connection works, although this keepalive is overdue.
  (await node.context.session(node.context.closing)).sendProbe(node as never);
  node.now += 1000;
  await node.reply((await node.take(..."abc")).slice(0, 2), Code.Queued);
  first.abort(reason);
  await assert.rejects(queued, { name: "TimeoutError", code: 23, kind: "busy", cause: reason });
  await assert.rejects(unanswered, { name: "TimeoutError", kind: "unavailable" });
  node.now += 1000;
  second.abort(reason);
  await assert.rejects(stranded, { name: "TimeoutError", kind: "unavailable" });
  assert(!("kind" in reason));
});

test("nested blocks return at the deadline, and later requests follow their releases in order", async (t) => {
  const node = await FakeNode.start(t);
  const stop = new AbortController();
  const outer = node.lock("a", { deadline: stop.signal });
  await node.reply(await node.take("a"));
  const running = (await outer).run(async () => (await node.lock("b")).run(() => stop.abort()));
  await node.reply(await node.take("b"));
  await running;
  const releases = await node.take(Type.Release, Type.Release);
  void node.lock("a", { wait: "1m", value: "first" });
  void node.lock("a", { value: "second" });
  await node.take();
  await node.reply(releases, Code.OK);
  assert.deepEqual(valuesOf(await node.take(..."aa")), ["first", "second"]);
});

test("a slow release shortens the wait for that of the enclosing block", async (t) => {
  const node = await FakeNode.start(t);
  const stop = new AbortController();
  const outer = node.lock("a", { deadline: stop.signal });
  await node.reply(await node.take("a"));
  const after = t.mock.method(Scope.prototype, "after");
  const running = (await outer).run(async () => (await node.lock("b")).run(() => stop.abort()));
  await node.reply(await node.take("b"));
  const inner = await node.take(Type.Release);
  node.now += 80;
  await node.reply(inner, Code.OK);
  await running;
  const waits = after.mock.calls.map((call) => call.arguments[0]).filter((wait) => wait <= 100);
  assert.deepEqual(waits, [100, 20]);
});

const AWAITED_CALLS: Record<string, (lock: Lock, context: Context) => Promise<unknown>> = {
  setValue: (lock) => lock.setValue("value"),
  nominate: (lock) => lock.nominate(),
  handOver: (lock) => lock.handOver(),
  "a read": (_, context) => context.request(Type.Get, []),
  "a renewal": (_, context) => renewLease(context, ["lease", Buffer.alloc(16), 1], TTL),
};
for (const [name, call] of Object.entries(AWAITED_CALLS)) {
  test(`the deadline of a block ends the wait for ${name}`, { timeout: 20_000 }, async (t) => {
    const node = await FakeNode.start(t);
    const stop = new AbortController();
    const locked = node.lock("a", { deadline: stop.signal });
    await node.reply(await node.take("a"));
    const running = (await locked).run((lock) => call(lock, node.context));
    const reason = new DOMException("too late", "TimeoutError");
    stop.abort(reason);
    await assert.rejects(running, { name: "TimeoutError", kind: "unavailable", cause: reason });
  });
}

test("the requests for a lock are retried in order, and a new one does not overtake them", async (t) => {
  const node = await FakeNode.start(t);
  const request = (value: string) => void node.lock("a", { value });
  for (const value of "123") request(value);
  const first = await node.take(..."aaa");
  await node.emit(Type.Failure, first[2]?.fields.number(0) ?? 0, Code.Overloaded, true, 500e6);
  await node.fail(first.slice(0, 2), Code.Overloaded);
  request("4");
  while (node.sent.length < 4) await setTimeout(1, undefined, { signal: t.signal });
  assert.deepEqual(valuesOf(await node.take(..."aaaa")), [..."1234"]);
});

test("the requests for a lock keep their order in a new session", async (t) => {
  const node = await FakeNode.start(t);
  const session = await node.context.session(node.context.closing);
  void node.lock("a", { value: "1" });
  await node.emit(Type.Throttle, 1);
  for (const value of "23") void node.lock("a", { value });
  await node.take("a");
  session.markEnded("by the test");
  await node.reply(await node.take(Type.Close), Code.OK);
  await node.reply(await node.take(Type.Open), Code.OK);
  assert.deepEqual(valuesOf(await node.take(..."aaa")), [..."123"]);
});

test("the backlog does not use up a lease", async (t) => {
  const node = await FakeNode.start(t);
  const first = await node.saturate();
  const lease = new Acquisition(node.context, "a", {}).lease(200_000);
  node.now += 300_000;
  await node.reply(first);
  await node.reply(await node.take("a"));
  await node.take();
  assert((await lease).remaining > 190_000);
});

test("a withdrawn request is acknowledged with its Cancel", async (t) => {
  const node = await FakeNode.start(t);
  const held = node.lock("a");
  await node.reply(await node.take("a"));
  const stop = new AbortController();
  void node.lock("b", { signal: stop.signal });
  stop.abort();
  await node.fail(await node.take("b", Type.Cancel), Code.Overloaded);
  node.lockEach("c");
  const [acked, waits] = acknowledged(await node.take("c"));
  assert.deepEqual([acked, waits.number(0)], [3, 1]);
  assert((await held).held);
});

for (const cause of ["interrupted", "queued"]) {
  test(`a Cancel is retried if its target was ${cause}`, { timeout: 20_000 }, async (t) => {
    const node = await FakeNode.start(t);
    const stop = new AbortController();
    const retry = async () => {
      while (node.sent.length === 0) await setTimeout(1, undefined, { signal: t.signal });
    };
    void node.lock("a", { signal: stop.signal });
    const first = await node.take("a");
    if (cause === "queued") await node.reply(first, Code.Queued);
    else await node.fail(first, INTERRUPTED).then(retry);
    stop.abort();
    await node.fail(await node.take(...(cause === "queued" ? [] : ["a"]), Type.Cancel), Code.Overloaded);
    await retry();
    await node.take(Type.Cancel);
  });
}

test("progress and disk stalls postpone a failover, unless the leader has changed", () => {
  const clock = new Clock();
  const timer = new ResponseTimer(10, clock, { oldestAttempt: () => 1, sendProbe: ignore, failOver: ignore });
  for (const [now, type, deadline] of [
    [5, Type.Failure, 11],
    [5, Type.Reply, 15],
    [99, Type.Reply, 101],
    [100, Type.DiskStalled, 110],
    [101, Type.Nodes, 11],
  ] as const) {
    clock.now = () => now;
    timer.recordMessage(type);
    assert.equal(timer.deadline(1), deadline);
  }
});
