import { readFileSync } from "node:fs";
import { isIPv6 } from "node:net";
import { type ConnectionOptions, createSecureContext } from "node:tls";
import { LockdError, messageOf } from "./errors.js";
import { resolveIdentity, resolveProgram } from "./identity.js";
import { checkBytes, checkDuration, checkTTL, invalid } from "./validate.js";

/**
 * The state of a session. It changes to `jeopardy` when half of the validity period has elapsed
 * without a confirmation, and to `safe` when a confirmation arrives.
 */
export type SessionState = "open" | "jeopardy" | "safe" | "lost";

/** Options for creating a client. Durations are in milliseconds. */
export interface ClientOptions {
  /**
   * The host:port addresses of one or more nodes, as an array or a comma-separated string. Default:
   * LOCKD_ENDPOINTS, or 127.0.0.1:7400.
   */
  endpoints?: string | readonly string[] | undefined;
  /** How long the cluster keeps the locks of an unresponsive client. Default: 15,000. */
  ttl?: number | undefined;
  /**
   * If set, the cluster releases the locks this long after the connection closes. It must not
   * exceed `ttl`.
   */
  grace?: number | undefined;
  /** The request timeout. It does not limit time spent waiting for a lock. Default: 30,000. */
  timeout?: number | undefined;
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
  /**
   * Whether to use TLS, or the options for tls.connect. Default: configured by LOCKD_TLS,
   * LOCKD_CACERT, LOCKD_CERT, LOCKD_KEY and LOCKD_SERVER_NAME.
   */
  tls?: boolean | ConnectionOptions | undefined;
  /**
   * The secret that authenticates the client. Default: the contents of the file named by
   * LOCKD_CREDENTIAL_FILE.
   */
  credential?: string | Uint8Array | undefined;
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
  tls: ConnectionOptions | undefined;
  credential: Buffer;
  onSession: ClientOptions["onSession"];
}

export function resolveConfig(options: ClientOptions): Config {
  const ttl = checkTTL("ttl", options.ttl ?? 15_000);
  const grace = options.grace ? checkTTL("grace", options.grace) : 0;
  if (grace > ttl) throw invalid("grace", grace, `at most the ttl, ${ttl}`);
  const effectiveTTL = grace || ttl;
  const credential = options.credential ?? fileFromEnv("LOCKD_CREDENTIAL_FILE") ?? "";
  return {
    endpoints: resolveEndpoints(options.endpoints ?? env("LOCKD_ENDPOINTS") ?? "127.0.0.1:7400"),
    ttl,
    grace,
    effectiveTTL,
    responseTimeout: Math.min(effectiveTTL / 5, 1000),
    timeout: checkDuration("timeout", options.timeout ?? 30_000, 1),
    identity: resolveIdentity(options.identity),
    program: resolveProgram(options.program),
    tls: resolveTLS(options.tls ?? tlsFromEnv()),
    credential: checkBytes("credential", typeof credential === "string" ? credential.trim() : credential, 8192),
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

function resolveTLS(tls: boolean | ConnectionOptions): ConnectionOptions | undefined {
  if (typeof tls === "boolean") return tls ? {} : undefined;
  try {
    return { ...tls, secureContext: tls.secureContext ?? createSecureContext(tls) };
  } catch (cause) {
    throw new LockdError("invalid", `load TLS certificates: ${messageOf(cause)}`, { cause });
  }
}

function tlsFromEnv(): boolean | ConnectionOptions {
  const flag = env("LOCKD_TLS") ?? "false";
  const enabled = /^(1|t|true|yes|on)$/i.test(flag);
  if (!enabled && !/^(0|f|false|no|off)$/i.test(flag)) throw invalid("LOCKD_TLS", flag, "true or false");
  const [ca, cert, key] = ["LOCKD_CACERT", "LOCKD_CERT", "LOCKD_KEY"].map(fileFromEnv);
  if (!cert !== !key) throw new LockdError("invalid", "set both LOCKD_CERT and LOCKD_KEY, or neither");
  return (enabled || ca !== undefined || cert !== undefined) && { ca, cert, key, servername: env("LOCKD_SERVER_NAME") };
}

function env(name: string): string | undefined {
  return process.env[name]?.trim() || undefined;
}

function fileFromEnv(name: string): string | undefined {
  const path = env(name);
  if (!path) return undefined;
  let text: string;
  try {
    const bytes = readFileSync(path);
    // Windows PowerShell writes UTF-16. trim removes the byte order mark.
    text = bytes.toString(bytes[0] === 0xff && bytes[1] === 0xfe ? "utf16le" : "utf8").trim();
  } catch (cause) {
    throw new LockdError("invalid", `read ${name}: ${messageOf(cause)}`, { cause });
  }
  if (!text) throw invalid(name, path, "a non-empty file");
  return text;
}
