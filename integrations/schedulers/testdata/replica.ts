// A replica that uses node-cron. doc.go specifies its behavior.

import { randomUUID } from "node:crypto";
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { Client, currentLock, LockdError, MissedError, runOnce } from "lockd";
import cron from "node-cron";

function report(...words: unknown[]): void {
  appendFileSync("events", `${[process.env.LOCKD_IDENTITY, ...words].join(" ")}\n`);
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

function schedule(name: string, atLeast: string, ttl: string, job: () => unknown): void {
  const client = new Client({ ttl });
  const task = cron.schedule("* * * * * *", runOnce(`jobs/${name}`, { atLeast, client }, job));
  task.on("execution:finished", ({ execution }) => {
    if (execution?.result === undefined) report(name, "skip");
  });
  task.on("execution:failed", ({ execution }) => {
    if (execution?.error instanceof MissedError) report(name, "skip");
    if (execution?.error instanceof LockdError && execution.error.code === "unavailable") report(name, "error");
  });
}

schedule("hourly", "1h", "5m", hourly);
schedule("work", "1s", "2s", work);
