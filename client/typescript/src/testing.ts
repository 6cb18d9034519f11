/// <reference lib="esnext.disposable" preserve="true" />

// Runs a real lockd node for each test of an application.

export {
  type DisconnectOptions,
  type LoseOptions,
  type RunnerContext,
  startNode,
  type TestNode,
} from "./testing/node.js";
