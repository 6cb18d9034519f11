// One listener for the exit of the process or worker thread, which all clients share.

import { ignore } from "./abort.js";
import { host } from "./realm.js";

const callbacks = new Set<(failed: boolean) => void>();

function handleExit(code: number): void {
  // A listener on the signal of a lock often calls process.exit(1). That must neither change the
  // exit code nor skip the rest of this exit.
  const { process } = host;
  const { exit, exitCode } = process;
  Reflect.set(process, "exit", ignore);
  try {
    for (const callback of callbacks) callback(Boolean(Number(code)));
  } finally {
    Reflect.set(process, "exit", exit);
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
