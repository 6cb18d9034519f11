// A replica that uses node-cron. doc.go specifies its behavior.

import { randomUUID } from "node:crypto";
import { appendFileSync, existsSync, mkdirSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { Client, currentLock, LockdError, MissedError, runOnce } from "lockd";
import cron, { type TaskContext } from "node-cron";

const PERIOD = 2000;

class FirstRunError extends Error {}

function appendLine(file: string, ...words: unknown[]): void {
  appendFileSync(file, `${[process.env.LOCKD_IDENTITY, ...words].join(" ")}\n`);
}

function report(...words: unknown[]): void {
  appendLine("events", ...words);
}

function hourly(): string {
  const run = randomUUID();
  report("hourly", "start", run, currentLock().token);
  return run;
}

async function work(): Promise<string> {
  const run = randomUUID();
  const { token, signal } = currentLock();
  report("work", "start", run, token);
  try {
    while (!existsSync(run)) await setTimeout(50, undefined, { signal });
  } finally {
    report("work", "stop", run, token);
    report("work", signal.aborted ? "lost" : "held", run, token);
  }
  return run;
}

function periodic(_: TaskContext, start: number): string {
  const created = mkdirSync(`period-${Math.floor(start / PERIOD)}`, { recursive: true });
  if (created !== undefined) throw new FirstRunError();
  return "succeeded";
}

function schedulePeriodic(client: Client): void {
  const job = runOnce("jobs/periodic", { client }, periodic); // it takes the schedule from the task
  cron.schedule("*/2 * * * * *", async (context) => {
    const start = Date.now();
    const outcome = await job(context, start).catch((error) => {
      if (error instanceof FirstRunError) return "failed";
      throw error;
    });
    appendLine("calls", outcome ?? "skipped", start, Date.now());
  });
}

function schedule(name: string, atLeast: string, client: Client, job: () => unknown): void {
  const task = cron.schedule("* * * * * *", runOnce(`jobs/${name}`, { atLeast, client }, job));
  task.on("execution:finished", ({ execution }) => {
    if (execution?.result === undefined) report(name, "skip");
  });
  task.on("execution:failed", ({ execution }) => {
    if (execution?.error instanceof MissedError) report(name, "skip");
    if (execution?.error instanceof LockdError && execution.error.code === "unavailable") report(name, "error");
  });
}

const patient = new Client({ ttl: "5m" });
schedule("hourly", "1h", patient, hourly);
schedule("work", "1s", new Client({ ttl: "2s" }), work);
schedulePeriodic(patient);
