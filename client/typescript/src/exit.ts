// One listener for the exit of the process or worker thread, which all clients share.

import { ignore } from "./abort.js";
import { host } from "./realm.js";

const callbacks = new Set<(failed: boolean) => void>();

function handleExit(code: number): void {
  // A listener on the signal of a lock often exits, throws or kills its own process. That must
  // neither change the exit code nor skip the rest of this exit.
  const { process } = host;
  const { exit, exitCode, kill } = process;
  Reflect.set(process, "exit", ignore);
  process.kill = (pid, signal) => pid === process.pid || kill.call(process, pid, signal);
  process.on("uncaughtException", ignore); // Deno and Bun report a listener's error immediately.
  try {
    for (const callback of callbacks) callback(Boolean(Number(code)));
  } finally {
    Reflect.set(process, "exit", exit);
    process.kill = kill;
    process.off("uncaughtException", ignore);
    process.exitCode = exitCode;
  }
}

/** Calls a synchronous function when the process exits, unless the result is disposed first. */
export function onExit(callback: (failed: boolean) => void): Disposable {
  if (callbacks.size === 0) host.process.on("exit", handleExit);
  callbacks.add(callback);
  return {
    [Symbol.dispose]() {
      callbacks.delete(callback);
      if (callbacks.size === 0) host.process.off("exit", handleExit);
    },
  };
}
