import { isIPv6 } from "node:net";
import { type CredentialOptions, Credentials } from "./credentials.js";
import type { Duration } from "./duration.js";
import { env } from "./environment.js";
import { resolveIdentity, resolveProgram } from "./identity.js";
import { checkDuration, checkTTL, invalid } from "./validate.js";

/**
 * The state of a session. It changes to `jeopardy` when half of the validity period has elapsed
 * without a confirmation, and to `safe` when a confirmation arrives.
 */
export type SessionState = "open" | "jeopardy" | "safe" | "lost";

/** Options for creating a client. A duration is in milliseconds, or is text such as "5s". */
export interface ClientOptions<D extends Duration = number> extends CredentialOptions {
  /**
   * The host:port addresses of one or more nodes, as an array or a comma-separated string. Default:
   * LOCKD_ENDPOINTS, or 127.0.0.1:7400.
   */
  endpoints?: string | readonly string[] | undefined;
  /** How long the cluster keeps the locks of an unresponsive client. Default: 15,000. */
  ttl?: D | undefined;
  /**
   * If set, the cluster releases the locks this long after the connection closes. It must not
   * exceed `ttl`.
   */
  grace?: D | undefined;
  /** The request timeout. It does not limit time spent waiting for a lock. Default: 30,000. */
  timeout?: D | undefined;
  /**
   * A human-readable name for this client, shown as the holder. The maximum is 1024 bytes. Default:
   * LOCKD_IDENTITY, or host:pid with a random suffix in a container.
   */
  identity?: string | undefined;
  /**
   * The program name that is shown next to the identity. The maximum is 256 bytes. Default: the
   * file name of the main script. Command-line arguments are never sent.
   */
  program?: string | undefined;
  /** Called when the state of the session changes. */
  onSession?: ((state: SessionState) => void) | undefined;
}

export interface Config {
  endpoints: string[];
  ttl: number;
  grace: number;
  /** The duration on which validity is based: the grace period if set, and otherwise the TTL. */
  effectiveTTL: number;
  /** How long to wait for a node to respond before trying another node. */
  responseTimeout: number;
  timeout: number;
  identity: string;
  program: string;
  credentials: Credentials;
  onSession: ClientOptions["onSession"];
}

export function resolveConfig(options: ClientOptions<Duration>): Config {
  const ttl = checkTTL("ttl", options.ttl ?? 15_000);
  const grace = options.grace ? checkTTL("grace", options.grace) : 0;
  if (grace > ttl) throw invalid("grace", grace, `at most the ttl, ${ttl}`);
  const effectiveTTL = grace || ttl;
  return {
    endpoints: resolveEndpoints(options.endpoints ?? env("LOCKD_ENDPOINTS") ?? "127.0.0.1:7400"),
    ttl,
    grace,
    effectiveTTL,
    responseTimeout: Math.min(effectiveTTL / 5, 1000),
    timeout: checkDuration("timeout", options.timeout ?? 30_000, 1),
    identity: resolveIdentity(options.identity),
    program: resolveProgram(options.program),
    credentials: new Credentials(options),
    onSession: options.onSession,
  };
}

function resolveEndpoints(input: string | readonly string[]): string[] {
  const endpoints = String(input)
    .split(/[\s,]+/)
    .filter(Boolean);
  if (endpoints.length === 0) throw invalid("endpoints", input, "host:port of at least one node");
  return endpoints.map(parseEndpoint).map(({ host, port }) => (isIPv6(host) ? `[${host}]:${port}` : `${host}:${port}`));
}

export function parseEndpoint(endpoint: string): { host: string; port: number } {
  const match = /^(?:\[(.+)\]|([^:/[\]]+))(?::(\d+))?$/.exec(isIPv6(endpoint) ? `[${endpoint}]` : endpoint);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3] ?? 7400);
  if (!host || port < 1 || port > 65535) throw invalid("endpoint", endpoint, "host:port, such as 127.0.0.1:7400");
  return { host, port };
}
