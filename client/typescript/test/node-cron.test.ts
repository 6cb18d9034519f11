// Tests for the schedules of node-cron tasks. integrations/schedulers runs the real scheduler.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "../src/client.js";
import { SkippedError } from "../src/errors.js";
import { nodeCronSchedule } from "../src/node-cron.js";
import { runOnce } from "../src/run-once.js";
import { YEARLY } from "./schedules.js";

function context(pattern: string, dateLocalIso = "2027-07-01T03:00:00.000Z") {
  return { date: new Date(dateLocalIso), dateLocalIso, task: { getPattern: () => pattern } };
}

test("a job takes its schedule from the task", async (t) => {
  await using client = new Client();
  const job = runOnce(t.name, { timezone: "UTC" }, (_: unknown) => "ran");
  assert.equal(await job(context(YEARLY.replace(" UTC", ""))), "ran");
  await assert.rejects(client.lock(t.name, { every: YEARLY }), SkippedError);
});

test("a job without a schedule is rejected when it is called", async (t) => {
  await assert.rejects(runOnce(t.name, () => assert.fail())(), { code: "invalid", message: /set every/ });
});

test("patterns are translated to schedules that the node accepts", async (t) => {
  await using client = new Client();
  for (const [pattern, expression] of Object.entries({
    "*/10  * * * * *": "*/10 * * * * *",
    "0 3 * January,SEP Monday-fri": "0 3 * 1,9 1-5",
    "0 22-2/2 * nov-feb sat-sun": "0 22,0,2 * 11,12,1,2 6,0",
    "0 3 1-31 * 7": "0 3 * * 7",
    "0 3 */2 * 0-7": "0 3 */2 * *",
    "0 3 ? * 7l,mon#2": "0 3 * * 0#L,1#2",
    "0 3 l,L-2,15w,lw * ?": "0 3 L,L-2,15W,LW * *",
    "@daily": "@daily",
  })) {
    const every = nodeCronSchedule(context(pattern), "UTC");
    assert.equal(every, `${expression} UTC`);
    await client.tryLock(`${t.name}/${pattern}`, { every }).then(
      (lock) => lock?.release(),
      (error) => assert.equal(error.name, "MissedError"), // A period has just ended.
    );
  }
});

test("a pattern that restricts both day fields is rejected", () => {
  for (const pattern of ["0 3 1-7 * mon", "0 3 */2 * 1-5", "0 3 L * 5"])
    assert.throws(() => nodeCronSchedule(context(pattern), "UTC"), { code: "invalid", message: /both the day/ });
});

test("the time zone is required unless the task runs in every hour", () => {
  assert.equal(nodeCronSchedule(context("5 0-23 * * *"), undefined), "5 * * * *");
  assert.equal(nodeCronSchedule(context("@hourly"), undefined), "@hourly");
  for (const pattern of ["0 3 * * *", "* * * * 1-5", "@daily"])
    assert.throws(() => nodeCronSchedule(context(pattern), undefined), { code: "invalid", message: /timezone/ });
});

test("the time zone must agree with the local time of the task", () => {
  const inIndia = context("0 3 * * *", "2027-07-01T03:00:00.000+05:30");
  assert.equal(nodeCronSchedule(inIndia, "Asia/Kolkata"), "0 3 * * * Asia/Kolkata");
  assert.throws(() => nodeCronSchedule(inIndia, "UTC"), /time zone of the node-cron task/);
  assert.throws(() => nodeCronSchedule(context("0 3 * * *"), "Europe/London"), /time zone of the node-cron task/);
  assert.throws(() => runOnce("a", { timezone: "Berlin" }, () => {}), /a time zone such as/);
});
