// Controls a test node in the supervisor thread.

import { MessageChannel, type MessagePort, Worker } from "node:worker_threads";
import { ignore } from "../abort.js";
import { env } from "../environment.js";
import { messageOf } from "../errors.js";
import { host } from "../realm.js";

/** Describes how to start lockd. */
export interface Launch {
  binary: string;
  cwd: string;
  env: NodeJS.ProcessEnv;
}

/** Requests a node. Its commands and events use the port. */
export interface StartRequest {
  launch: Launch;
  port: MessagePort;
}

export type Command = "drop connections" | "stop";

export interface Addresses {
  /** The address of the proxy, which the code under test uses. */
  endpoint: string;
  /** The node's own address, which an outage does not affect. */
  direct: string;
}

export type Event =
  ({ kind: "ready"; outage: Int32Array } & Addresses) | { kind: "exited"; failure: string | undefined };

/** The test files that Jest runs in one process share one supervisor, and so one spare node. */
const SUPERVISOR: unique symbol = Symbol.for("lockd.testing.supervisor");
const shared = host as { [SUPERVISOR]?: Worker | undefined };

function supervisor(): Worker {
  if (shared[SUPERVISOR]) return shared[SUPERVISOR];
  // The empty settings keep the runner's loaders and preloaded modules out of the thread.
  const worker = new Worker(new URL("./supervisor.js", import.meta.url), { execArgv: [], env: {} });
  worker.unref();
  worker.once("error", () => {
    shared[SUPERVISOR] = undefined;
  });
  shared[SUPERVISOR] = worker;
  return worker;
}

/** A lockd process. It exits when this process does, because its standard input then ends. */
export class NodeProcess {
  /** Resolves when the node is ready, and rejects if it fails to start. */
  readonly started: Promise<Addresses>;
  readonly #port: MessagePort;
  /** Resolves to the description of a failure after a successful start, if there was one. */
  readonly #exited = Promise.withResolvers<string | undefined>();
  #outage: Int32Array | undefined;
  #stopping = false;

  constructor() {
    const started = Promise.withResolvers<Addresses>();
    const worker = supervisor();
    const { port1: port, port2 } = new MessageChannel();
    const handleExit = (failure: string | undefined) => {
      worker.off("error", handleError);
      port.close();
      started.reject(new Error(`start a test node: ${failure ?? "the test has ended"}`));
      this.#exited.resolve(this.#outage && failure);
    };
    const handleError = (error: unknown) => handleExit(`the supervisor thread failed: ${messageOf(error)}`);
    worker.on("error", handleError);
    port.on("message", (event: Event) => {
      if (event.kind === "exited") return handleExit(event.failure);
      if (this.#stopping) return;
      port.unref();
      this.#outage = event.outage;
      started.resolve(event);
    });
    worker.postMessage({ launch: currentLaunch(), port: port2 } satisfies StartRequest, [port2]);
    started.promise.catch(ignore);
    this.started = started.promise;
    this.#port = port;
  }

  /** Starts or ends an outage. No data passes the proxy after a call that starts one. */
  setOutage(outage: boolean): void {
    if (this.#outage) Atomics.store(this.#outage, 0, Number(outage));
    if (outage) this.#port.postMessage("drop connections" satisfies Command);
  }

  /** Stops the process. It rejects if the process had already exited. */
  async stop(): Promise<void> {
    this.#stopping = true;
    this.#port.ref();
    this.#port.postMessage("stop" satisfies Command);
    const failure = await this.#exited.promise;
    if (failure) throw new Error(`the test node failed: ${failure}`);
  }
}

function currentLaunch(): Launch {
  const inherited = Object.entries(process.env).filter(([name]) => !/^(LOCKD|OTEL)_/.test(name));
  // These settings of the Go runtime reduce the processor time that each start takes.
  const variables = { ...Object.fromEntries(inherited), GOMAXPROCS: "1", GOGC: "400" };
  return { binary: env("LOCKD_BINARY") ?? "lockd", cwd: process.cwd(), env: variables };
}
