// Support for test runners such as Jest, which load modules into a separate VM context.

import { runInThisContext } from "node:vm";

/** The global object of Node.js itself. */
export const host: typeof globalThis = runInThisContext("globalThis");
