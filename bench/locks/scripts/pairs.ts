// A worker that runs acquire-release pairs with the lockd client or with node-redlock. worker.go
// defines its input and output.

import { once } from "node:events";
import { createInterface } from "node:readline";
import { Redis } from "ioredis";
import { Client } from "lockd";
import Redlock from "redlock";

/** Durations are in nanoseconds. */
interface Job {
  System: "lockd" | "background" | "redlock";
  Endpoints: string[];
  Goroutines: number;
  TTL: number;
  Warmup: number;
  Window: number;
}

type Acquire = (name: string) => Promise<{ release(): Promise<unknown> }>;

const NANOS_PER_MILLI = 1e6;
const NANOS_PER_MICRO = 1e3;

function connect(job: Job): Acquire {
  const ttl = job.TTL / NANOS_PER_MILLI;
  if (job.System === "redlock") {
    const redlock = new Redlock(job.Endpoints.map((endpoint) => new Redis(`redis://${endpoint}`)));
    return (name) => redlock.acquire([name], ttl);
  }
  const client = new Client({ endpoints: job.Endpoints, ttl });
  if (job.System === "background") return (name) => client.lock(name, { backgroundRelease: true });
  return (name) => client.lock(name);
}

/** Runs one closed loop per name, each with at least one pair, and returns the stats. */
async function measure(acquire: Acquire, names: string[], duration: number): Promise<object> {
  const latencies: number[] = [];
  const cpuBefore = process.cpuUsage();
  const start = performance.now();
  const deadline = start + duration / NANOS_PER_MILLI;
  await Promise.all(
    names.map(async (name) => {
      let now = performance.now();
      do {
        const pairStart = now;
        const lock = await acquire(name);
        await lock.release();
        now = performance.now();
        latencies.push(now - pairStart);
      } while (now < deadline);
    }),
  );
  const window = performance.now() - start;
  const cpu = process.cpuUsage(cpuBefore);
  latencies.sort((a, b) => a - b);
  return {
    Window: Math.round(window * NANOS_PER_MILLI),
    ClientCPU: (cpu.user + cpu.system) * NANOS_PER_MICRO,
    P50: Math.round((latencies[latencies.length >> 1] ?? 0) * NANOS_PER_MILLI),
    Grants: [latencies.length],
  };
}

const [line] = await once(createInterface({ input: process.stdin }), "line");
const job: Job = JSON.parse(line);
const acquire = connect(job);
// An earlier worker can have been killed before it delivered its last background release.
const names = Array.from({ length: Math.max(1, job.Goroutines) }, (_, i) => `pairs/${process.pid}/${i}`);
console.log(JSON.stringify(await measure(acquire, names, job.Warmup)));
console.log(JSON.stringify(await measure(acquire, names, job.Window)));
