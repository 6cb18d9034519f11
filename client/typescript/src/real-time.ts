// Timers and clocks that the fake timers of test runners do not affect. The client needs real time,
// because the cluster expires sessions in real time.
//
// Fake timers replace properties of the global object, of process and of node:timers, so this
// module keeps the originals. The performance object of node:perf_hooks is never replaced.

import { Socket } from "node:net";
import timers from "node:timers";
import { host } from "./realm.js";

type TimeoutClass = new (
  callback: () => void,
  delay: number,
  args: undefined,
  repeats: boolean,
  keepsProcessAlive: boolean,
) => NodeJS.Timeout;

/** Starts a timer. Stop it with `stopTimer`. */
export const startTimer: (callback: () => void, delay: number) => NodeJS.Timeout = findSetTimeout();

export function stopTimer(timer: NodeJS.Timeout | undefined): void {
  timer?.close();
}

// A clone has the built-in class even if the global Date has already been replaced.
const RealDate = host.structuredClone(new host.Date(0)).constructor as DateConstructor;

/** Returns the wall-clock time in milliseconds since the Unix epoch. */
export function wallClock(): number {
  return RealDate.now();
}

export const nextTick: (callback: () => void) => void = host.process.nextTick.bind(host.process);

/** Resolves when the pending promise reactions, and those that they cause, have run. */
export async function afterMicrotasks(): Promise<void> {
  await undefined; // Outside a microtask, the next tick would come first.
  await new Promise<void>((resolve) => nextTick(resolve));
}

/**
 * Runs a callback of the application after the client has finished its current step. An exception
 * is uncaught, as in an event listener.
 */
export function callLater(callback: () => void): void {
  Promise.resolve()
    .then(callback)
    .catch((error: unknown) =>
      nextTick(() => {
        throw error;
      }),
    );
}

/**
 * Returns setTimeout, or a substitute if it was replaced before this module was loaded. Sockets
 * always use the real Timeout class, which Node.js does not export.
 */
function findSetTimeout(): typeof startTimer {
  const { setTimeout, clearTimeout } = timers;
  const sample = setTimeout(() => {}, 1);
  clearTimeout(sample);
  const socket = new Socket().setTimeout(1);
  const Timeout = Object.getOwnPropertySymbols(socket)
    .map((symbol) => Reflect.get(socket, symbol))
    .find((value) => typeof value?.refresh === "function")
    ?.close().constructor as TimeoutClass | undefined;
  if (!Timeout || sample instanceof Timeout) return setTimeout;
  return (callback, delay) => new Timeout(callback, delay, undefined, false, true).refresh();
}
