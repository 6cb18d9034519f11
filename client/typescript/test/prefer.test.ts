// Tests of the choice of node. typescript_test.go starts the node.

import assert from "node:assert/strict";
import { performance } from "node:perf_hooks";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Acquisition } from "../src/acquire.js";
import { resolveConfig } from "../src/config.js";
import { Connection } from "../src/connection.js";
import { Context } from "../src/context.js";
import { MoveSchedule } from "../src/move-schedule.js";
import { NodeRanking, type Preference } from "../src/preference.js";
import { startTimer, stopTimer } from "../src/real-time.js";
import { getRequest } from "../src/views.js";
import { Fields, Type } from "../src/wire.js";

const [LEADER, FOLLOWER, LEARNER, OTHER_LEARNER] = [1, 2, 3, 4];
const NODES = [LEADER, FOLLOWER, LEARNER, OTHER_LEARNER].map((id) => new Fields([id, "", `n${id}`, id < LEARNER]));

function rank(prefer: Preference): NodeRanking {
  const ranking = new NodeRanking(prefer);
  ranking.update(LEADER, NODES);
  return ranking;
}

function better(ranking: NodeRanking, current: number, forWatch = false): number[] {
  return ranking.better(current, forWatch).map(({ id }) => id);
}

test("requests prefer the leader, and watches any other node", () => {
  const ranking = rank("leader");
  assert.deepEqual([better(ranking, FOLLOWER), better(ranking, LEADER)], [[LEADER], []]);
  assert.deepEqual(better(ranking, LEADER, true).toSorted(), [FOLLOWER, LEARNER, OTHER_LEARNER]);
  assert.deepEqual(better(ranking, FOLLOWER, true), []);
});

test("each client has its own stable order of the learners, before the followers", () => {
  const firstChoices = Array.from({ length: 100 }, () => {
    const ranking = rank("learners");
    const order = better(ranking, LEADER);
    ranking.update(LEADER, NODES.toReversed());
    assert.deepEqual(better(ranking, LEADER), order);
    assert.deepEqual(order.slice(2), [FOLLOWER]);
    return order[0];
  });
  assert.deepEqual(new Set(firstChoices), new Set([LEARNER, OTHER_LEARNER]));
});

test("a node that has failed is avoided for a while", (t) => {
  const ranking = rank("leader");
  ranking.penalize(LEADER);
  assert.deepEqual(better(ranking, FOLLOWER), []);
  const later = performance.now() + 60_000;
  t.mock.method(performance, "now", () => later);
  assert.deepEqual(better(ranking, FOLLOWER), [LEADER]);
});

test("attempts to move back off until the leader changes", async (t) => {
  const sample = startTimer(() => {}, 1);
  stopTimer(sample);
  const unref = t.mock.method(Object.getPrototypeOf(sample), "unref");
  const timer = () => unref.mock.calls.at(-1)?.this as { _idleTimeout: number; _onTimeout(): void };
  t.mock.method(Math, "random", () => 0.5);
  const schedule = new MoveSchedule("leader", async () => false);
  t.after(() => schedule.stop());
  const delays: number[] = [];
  for (const leader of [LEADER, LEADER, LEADER, LEARNER]) {
    schedule.update(FOLLOWER, leader);
    delays.push(timer()._idleTimeout);
    timer()._onTimeout();
    await setImmediate();
  }
  assert.deepEqual(delays, [15_000, 30_000, 60_000, 15_000]);
});

test("a move disturbs no hold, wait or request", async (t) => {
  const context = new Context(resolveConfig({ ttl: 600_000 }));
  t.after(() => context.close());
  const lock = await new Acquisition(context, t.name, {}).lock();
  const queued = Promise.withResolvers<number>();
  const waiter = new Acquisition(context, t.name, { onQueued: queued.resolve }).lock();
  await queued.promise;
  const [old] = context.transport.connections;
  const next = await context.dialer.dial(context.closing);
  t.mock.method(context.dialer, "dialBetter", async () => next);
  const send = t.mock.method(Connection.prototype, "send");
  const inFlight = context.request(Type.Get, getRequest(t.name));
  const moved = context.transport.move();
  await Promise.resolve(); // The move now waits for the first request.
  await Promise.all([inFlight, context.request(Type.CheckTokens, [[[t.name, lock.token]]])]);
  assert(await moved);
  const usedNext = (type: number) =>
    send.mock.calls.filter((call) => call.arguments[0] === type).map((call) => call.this === next);
  assert.deepEqual([usedNext(Type.Get), usedNext(Type.CheckTokens)], [[false], [true]]);
  assert(old?.closed && lock.held);
  await lock.release();
  assert((await waiter).held);
});
