// Support for test runners such as Jest, which load modules into a separate VM context.

import { runInThisContext } from "node:vm";

/** The global object of Node.js itself. */
export const host: typeof globalThis = runInThisContext("globalThis");

// Node.js 20 and 22 define these symbols only in the main context.
for (const name of ["dispose", "asyncDispose"] as const) {
  if (!Symbol[name]) Object.defineProperty(Symbol, name, { value: host.Symbol[name] });
}
