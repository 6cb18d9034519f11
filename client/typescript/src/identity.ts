// The names that describe this client to operators. See "Metadata" in client/README.md.

import { randomBytes } from "node:crypto";
import { readlinkSync } from "node:fs";
import { hostname } from "node:os";
import { basename, isAbsolute } from "node:path";
import { getEnvironmentData, isMainThread, setEnvironmentData } from "node:worker_threads";
import { checkBytes, invalid, truncate } from "./validate.js";

const IDENTITY_VARIABLE = "LOCKD_IDENTITY";
const MAX_IDENTITY = 1024;
const MAX_PROGRAM = 256;
/** PROC_PID_INIT_INO in the Linux kernel. */
const INITIAL_PID_NAMESPACE = "pid:[4026531836]";
const DEFAULTS_KEY = "lockd.identity.defaults";

interface Defaults {
  /** The suffix of the default identity. */
  suffix: string;
  program: string;
}

// Each worker thread loads its own copy of this module. Workers inherit the environment data of the
// thread that starts them, which gives the clients of one process the same defaults.
const defaults = (getEnvironmentData(DEFAULTS_KEY) as Defaults | undefined) ?? {
  suffix: mayBeContainer(process.platform, process.pid, pidNamespace()) ? `-${randomBytes(3).toString("hex")}` : "",
  program: basename(mainScript() ?? process.execPath),
};
setEnvironmentData(DEFAULTS_KEY, defaults);

/** Returns the first non-empty value among the option, LOCKD_IDENTITY and the default identity. */
export function resolveIdentity(option: string | undefined): string {
  const identity = checkBytes("identity", option ?? "", MAX_IDENTITY).toString();
  if (identity) return identity;
  return identityFromEnv() || `${hostname()}:${process.pid}${defaults.suffix}`;
}

/** Returns LOCKD_IDENTITY without surrounding white space, and throws if it is invalid. */
function identityFromEnv(): string {
  const value = readIdentityVariable().trim();
  // Node.js replaces invalid UTF-8 in the environment with U+FFFD.
  if (Buffer.byteLength(value) > MAX_IDENTITY || /[\p{Cc}\ufffd]/u.test(value))
    throw invalid(IDENTITY_VARIABLE, value, `at most ${MAX_IDENTITY} bytes of UTF-8 without control characters`);
  return value;
}

/** Returns the option or, if it is empty, the name of the main script. */
export function resolveProgram(option: string | undefined): string {
  const program = checkBytes("program", option ?? "", MAX_PROGRAM).toString();
  return program || truncate(defaults.program, MAX_PROGRAM);
}

/**
 * Reports whether other processes are likely to have the same host name and PID. PID 1 always
 * qualifies, because a container can also be a virtual machine with its own kernel.
 */
export function mayBeContainer(platform: string, pid: number, namespace: string | undefined): boolean {
  return pid === 1 || (platform === "linux" && namespace !== INITIAL_PID_NAMESPACE);
}

function pidNamespace(): string | undefined {
  try {
    return readlinkSync("/proc/self/ns/pid");
  } catch {
    return undefined;
  }
}

/**
 * Returns the path of the main script, if there is one. With --eval or --print, and in some worker
 * threads, `process.argv[1]` is instead the first argument, which may be a secret.
 */
function mainScript(): string | undefined {
  const script = process.argv[1] ?? "";
  const evaluates = process.execArgv.some((flag) => /^(-e|-p|-pe|--eval|--print)(=|$)/.test(flag));
  return isMainThread && !evaluates && isAbsolute(script) ? script : undefined;
}

function readIdentityVariable(): string {
  try {
    return process.env[IDENTITY_VARIABLE] ?? "";
  } catch {
    return "\ufffd"; // Deno throws for invalid UTF-8, which Node.js replaces with this character.
  }
}
