import { readFileSync } from "node:fs";
import { isIPv6 } from "node:net";
import { hostname } from "node:os";
import { type ConnectionOptions, createSecureContext } from "node:tls";
import { LockdError, messageOf } from "./errors.js";
import { checkBytes, checkDuration, checkTTL, invalid } from "./validate.js";

/** A session is in jeopardy when half of its validity has passed without a confirmation, and safe when one comes. */
export type SessionState = "open" | "jeopardy" | "safe" | "lost";

/** All times are in milliseconds. */
export interface ClientOptions {
  /** host:port of some nodes, as a list or separated by commas. Default: LOCKD_ENDPOINTS, or 127.0.0.1:7400. */
  endpoints?: string | readonly string[] | undefined;
  /** How long the cluster keeps the locks of a silent client. Default: 15,000. */
  ttl?: number | undefined;
  /** If set, the cluster frees the locks this long after the connection closed. At most the TTL. */
  grace?: number | undefined;
  /** How long a call waits for a cluster that does not answer. It does not limit the time in a queue. Default: 30,000. */
  timeout?: number | undefined;
  /** Tells people who holds a lock. Default: host:pid. */
  identity?: string | undefined;
  /** true, or options of tls.connect. Default: from LOCKD_TLS, LOCKD_CACERT, LOCKD_CERT, LOCKD_KEY and LOCKD_SERVER_NAME. */
  tls?: boolean | ConnectionOptions | undefined;
  /** Proves who the client is. Default: the content of LOCKD_CREDENTIAL_FILE. */
  credential?: string | Uint8Array | undefined;
  /** Called when the state of the session changes. */
  onSession?: ((state: SessionState) => void) | undefined;
}

export interface Config {
  endpoints: string[];
  ttl: number;
  grace: number;
  /** The time that validity is computed from: the grace if there is one, else the TTL. */
  span: number;
  /** How long a node may leave a message unanswered before the client tries another one. */
  patience: number;
  timeout: number;
  identity: string;
  tls: ConnectionOptions | undefined;
  credential: Buffer;
  onSession: ClientOptions["onSession"];
}

export function resolveConfig(options: ClientOptions): Config {
  const ttl = checkTTL("ttl", options.ttl ?? 15_000);
  const grace = options.grace ? checkTTL("grace", options.grace) : 0;
  if (grace > ttl) throw invalid("grace", grace, `at most the ttl, ${ttl}`);
  const span = grace || ttl;
  const credential = options.credential ?? fileFromEnv("LOCKD_CREDENTIAL_FILE") ?? "";
  return {
    endpoints: resolveEndpoints(options.endpoints ?? env("LOCKD_ENDPOINTS") ?? "127.0.0.1:7400"),
    ttl,
    grace,
    span,
    patience: Math.min(span / 5, 1000),
    timeout: checkDuration("timeout", options.timeout ?? 30_000, 1),
    identity: checkBytes("identity", options.identity ?? `${hostname()}:${process.pid}`, 1024).toString(),
    tls: resolveTLS(options.tls ?? tlsFromEnv()),
    credential: checkBytes("credential", typeof credential === "string" ? credential.trim() : credential, 8192),
    onSession: options.onSession,
  };
}

function resolveEndpoints(given: string | readonly string[]): string[] {
  const endpoints = String(given)
    .split(/[\s,]+/)
    .filter(Boolean);
  if (endpoints.length === 0) throw invalid("endpoints", given, "host:port of at least one node");
  return endpoints.map(parseEndpoint).map(({ host, port }) => (isIPv6(host) ? `[${host}]:${port}` : `${host}:${port}`));
}

export function parseEndpoint(endpoint: string): { host: string; port: number } {
  const match = /^(?:\[(.+)\]|([^:/[\]]+))(?::(\d+))?$/.exec(isIPv6(endpoint) ? `[${endpoint}]` : endpoint);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3] ?? 7400);
  if (!host || port < 1 || port > 65535) throw invalid("the endpoint", endpoint, "host:port, such as 127.0.0.1:7400");
  return { host, port };
}

function resolveTLS(tls: boolean | ConnectionOptions): ConnectionOptions | undefined {
  if (typeof tls === "boolean") return tls ? {} : undefined;
  try {
    return { ...tls, secureContext: tls.secureContext ?? createSecureContext(tls) };
  } catch (cause) {
    throw new LockdError("invalid", `load the TLS certificates: ${messageOf(cause)}`, { cause });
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
  if (!text) throw invalid(name, path, "a file that is not empty");
  return text;
}
