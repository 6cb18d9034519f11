// Directs clients and subprocesses to the running test node.

import { host } from "../realm.js";
import { globals, ROUTER, type Route, type Router } from "../testing-hook.js";

const NO_NODE =
  "no test node is running: with lockd/testing imported, a client without endpoints works only " +
  "between startNode and the end of the test";
const SEVERAL_NODES =
  "several test nodes are running, so a client without endpoints is ambiguous " +
  "(use node.client or node.endpoint, or stop the node of an earlier test)";
/** An invalid address, which a subprocess prints instead of connecting to the default port. */
const INVALID_ENDPOINT = "no-single-test-node-is-running:pass-node.endpoint-to-the-subprocess";

/** The routes of a node. They are absent while the node starts. */
export interface Routes {
  proxied?: Route;
  direct?: Route;
}

class NodeRouter implements Router {
  readonly #nodes = new Set<Routes>();
  /** The original LOCKD_* variables of each environment, while a node is running. */
  #saved: Map<NodeJS.ProcessEnv, NodeJS.ProcessEnv> | undefined;

  /** Adds a node, or applies a change of its routes. */
  set(node: Routes): void {
    this.#nodes.add(node);
    this.#updateEnvironment();
  }

  delete(node: Routes): void {
    this.#nodes.delete(node);
    this.#updateEnvironment();
  }

  find(endpoint: string): Route | undefined {
    return [...this.#nodes].flatMap(Object.values).find((route: Route) => route.endpoint === endpoint);
  }

  defaultRoute(): Route | string {
    const [node, other] = this.#nodes;
    return other ? SEVERAL_NODES : (node?.proxied ?? NO_NODE);
  }

  #updateEnvironment(): void {
    if (this.#nodes.size === 0) {
      for (const [environment, variables] of this.#saved ?? []) replaceVariables(environment, variables);
      this.#saved = undefined;
      return;
    }
    // Jest gives tests a copy of process.env, but subprocesses inherit the original.
    const environments = new Set([process.env, host.process.env]);
    this.#saved ??= new Map(Array.from(environments, (each) => [each, replaceVariables(each, {})]));
    const route = this.defaultRoute();
    const endpoint = typeof route === "string" ? INVALID_ENDPOINT : route.endpoint;
    // The node has no HTTP port. LOCKD_HTTP only keeps the CLI away from the default one.
    for (const each of environments) Object.assign(each, { LOCKD_ENDPOINTS: endpoint, LOCKD_HTTP: endpoint });
  }
}

/** Replaces all LOCKD_* variables except LOCKD_BINARY, and returns the previous ones. */
function replaceVariables(environment: NodeJS.ProcessEnv, variables: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const previous = Object.entries(environment).filter(([name]) => name.startsWith("LOCKD_") && name !== "LOCKD_BINARY");
  for (const [name] of previous) delete environment[name];
  Object.assign(environment, variables);
  return Object.fromEntries(previous);
}

// The router stays installed, so that work that outlives its test cannot reach a real cluster.
globals[ROUTER] ??= new NodeRouter();

export const router = globals[ROUTER] as Router & { set(node: Routes): void; delete(node: Routes): void };
