// Checks that the client finds the application's OpenTelemetry API.

import assert from "node:assert/strict";
import { trace } from "@opentelemetry/api";

const tracer = trace.getTracer("test");
const span = tracer.startSpan("unrecorded");
/** @type {string[]} */
const names = [];
tracer.startSpan = (name) => {
  names.push(name);
  return span;
};
trace.setGlobalTracerProvider({ getTracer: () => tracer });
await import("./job.mjs");
assert.deepEqual(names, ["lockd.lock.wait", "lockd.lock.hold"]);
