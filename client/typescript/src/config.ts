import net from "node:net";
import { type CredentialOptions, Credentials } from "./credentials.js";
import type { Duration } from "./duration.js";
import { checkVariables, env, type Variable } from "./environment.js";
import { LockdError } from "./errors.js";
import { resolveIdentity, resolveProgram } from "./identity.js";
import type { Preference } from "./preference.js";
import { checkDuration, checkTTL, invalid } from "./validate.js";

export const DEFAULT_ENDPOINT = "127.0.0.1:7400";

/**
 * The state of a session. It changes to `jeopardy` when half of the validity period has elapsed
 * without a confirmation, and to `safe` when a confirmation arrives.
 */
export type SessionState = "open" | "jeopardy" | "safe" | "lost";

/** Options for creating a client. A duration is in milliseconds, or is text such as "5s". */
export interface ClientOptions extends CredentialOptions {
  /**
   * The host:port addresses of one or more nodes, as an array or a comma-separated string. Default:
   * LOCKD_ENDPOINTS, or 127.0.0.1:7400. The prefix tls:// or https:// enables TLS.
   */
  endpoints?: string | readonly string[] | undefined;
  /**
   * The kind of node to use if one is reachable. The leader has the lowest latency. Learners, or
   * else followers, keep the load of many clients off the leader. Default: leader.
   */
  prefer?: Preference | undefined;
  /** How long the cluster keeps the locks of an unresponsive client. Default: 15,000. */
  ttl?: Duration | undefined;
  /**
   * If set, the cluster releases the locks this long after the connection closes. It must not
   * exceed `ttl`, and replaces it in the validity deadline.
   */
  grace?: Duration | undefined;
  /**
   * The request timeout. Once the client has connected, it does not limit time spent waiting for a
   * lock. Default: 30,000.
   */
  timeout?: Duration | undefined;
  /**
   * A human-readable name for this client, shown as the holder. The maximum is 1024 bytes. Default:
   * LOCKD_IDENTITY, or host:pid with a random suffix in a container. A worker thread shares the
   * main thread's default identity and program only if that thread imported the package before it
   * started the worker.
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
  prefer: Preference;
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

export function resolveConfig(options: ClientOptions): Config {
  const ttl = checkTTL("ttl", options.ttl ?? 15_000);
  const grace = options.grace ? checkTTL("grace", options.grace) : 0;
  if (grace > ttl) throw invalid("grace", grace, `at most the ttl, ${ttl}`);
  const effectiveTTL = grace || ttl;
  checkVariables((intended, value) => isOverridden(intended, value, options));
  const { endpoints, secure } = resolveEndpoints(options.endpoints ?? env("LOCKD_ENDPOINTS") ?? DEFAULT_ENDPOINT);
  return {
    endpoints,
    prefer: options.prefer ?? "leader",
    ttl,
    grace,
    effectiveTTL,
    responseTimeout: Math.min(effectiveTTL / 5, 1000),
    timeout: checkDuration("timeout", options.timeout ?? 30_000, 1),
    identity: resolveIdentity(options.identity),
    program: resolveProgram(options.program),
    credentials: new Credentials(options, secure),
    onSession: options.onSession,
  };
}

/** Reports whether a variable would have no effect even if it had the correct name. */
function isOverridden(variable: Variable, value: string, options: ClientOptions): boolean {
  const tls = options.tls !== undefined;
  return {
    ENDPOINTS: options.endpoints !== undefined || /^(\w+:\/\/)?(127\.0\.0\.1|localhost)(:740[03])?\/?$/.test(value),
    TLS: tls || /^(0|f|false|n|no|off)$/i.test(value) || Boolean(options.caFile ?? env("LOCKD_CACERT")),
    CACERT: tls || options.caFile !== undefined,
    CERT: tls || options.certFile !== undefined,
    KEY: tls || options.keyFile !== undefined,
    CREDENTIAL_FILE: options.credential !== undefined || options.credentialFile !== undefined,
  }[variable];
}

/** Returns the endpoints as host:port, and whether the scheme of one of them requires TLS. */
function resolveEndpoints(input: string | readonly string[]): { endpoints: string[]; secure: boolean } {
  // The error omits the input, which may contain a password.
  if (String(input).includes("@"))
    throw new LockdError("invalid", "invalid endpoints: expected host:port, without a user name or password");
  const addresses = splitAddresses(input);
  if (addresses.length === 0) throw invalid("endpoints", input, "host:port of at least one node");
  return {
    endpoints: addresses
      .map((address) => parseConfigured(address.replace(/^(?:lockd|tcp|tls|https?):\/\/([^/]*)\/?$/i, "$1")))
      .map(({ host, port }) => (isIPv6(host) ? `[${host}]:${port}` : `${host}:${port}`)),
    secure: addresses.some((address) => /^(tls|https):\/\//i.test(address)),
  };
}

/** Parses an endpoint, and rejects an IPv6 address that appears to have a port but no brackets. */
function parseConfigured(endpoint: string): { host: string; port: number } {
  const [, host = "", port = ""] = /^(.*):(\d{1,5})$/.exec(endpoint) ?? [];
  // A short number is more likely to be the end of the address.
  const endsInPort = Number(port) >= 1000 || !isIPv6(endpoint);
  if (isIPv6(host) && endsInPort)
    throw invalid("endpoint", endpoint, `host:port with brackets, as in [${host}]:${port}`);
  return parseEndpoint(endpoint);
}

/** Avoids the regular expression of Node.js for most hosts, because compiling it takes milliseconds. */
function isIPv6(text: string): boolean {
  return /:.*:/.test(text) && net.isIPv6(text);
}

export function splitAddresses(input: unknown): string[] {
  return String(input)
    .split(/[\s,]+/)
    .filter(Boolean);
}

export function parseEndpoint(endpoint: string): { host: string; port: number } {
  const match = /^(?:\[(.+)\]|([^:/[\]]+))(?::(\d+))?$/.exec(isIPv6(endpoint) ? `[${endpoint}]` : endpoint);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3] ?? 7400);
  if (!host || port < 1 || port > 65535) throw invalid("endpoint", endpoint, "host:port, such as 127.0.0.1:7400");
  return { host, port };
}
