import { LockdError } from "./errors.js";
import { closestName, normalizeName } from "./spelling.js";
import { warnOnce } from "./warnings.js";

const PREFIX = "LOCKD_";

/** The variables that affect the cluster or security, without their prefix. */
export type Variable = "ENDPOINTS" | "TLS" | "CACERT" | "CERT" | "KEY" | "CREDENTIAL_FILE";

/** The names that other clients use, in lowercase and without separators. */
const ALIASES: Record<Variable, RegExp> = {
  ENDPOINTS: /^(addr|address|addresse|host|server|node|url|uri)s?$/,
  TLS: /^(use|enable)(tls|ssl)$|^ssl$|^(tls|ssl)enabled?$/,
  CACERT: /^ca(cert)?(file|path)?$/,
  CERT: /^cert(file|path)$/,
  KEY: /^key(file|path)$/,
  CREDENTIAL_FILE: /^(credentials?|password)(path)?$/,
};

/** Returns the value of an environment variable, or undefined if it is unset or blank. */
export function env(name: string): string | undefined {
  return process.env[name]?.trim() || undefined;
}

/**
 * Reports a variable that probably stands for one that the client reads, unless `isHarmless`
 * returns true or the correct variable is also set. It throws if the client would otherwise use
 * another cluster or omit TLS. Other LOCKD_* variables belong to the CLI, a node or the
 * application, so they cause no warning.
 */
export function checkVariables(isHarmless: (intended: Variable, value: string) => boolean): void {
  const known = Object.keys(ALIASES) as Variable[];
  for (const name of Object.keys(process.env)) {
    const [key, value] = [name.slice(PREFIX.length), name.startsWith(PREFIX) && env(name)];
    if (!value || key in ALIASES) continue;
    const intended =
      known.find((each) => ALIASES[each].test(normalizeName(key))) ?? (closestName(key, known) as Variable | undefined);
    if (!intended || env(PREFIX + intended) || isHarmless(intended, value)) continue;
    const unknown = `unknown environment variable ${JSON.stringify(name)}`;
    const advice = `(did you mean ${PREFIX}${intended}?)`;
    // A cluster that requires a credential or a client certificate rejects the client.
    const usesTLS = env("LOCKD_CACERT") !== undefined || /^(1|t|true|y|yes|on)$/i.test(env("LOCKD_TLS") ?? "");
    const isSafe = intended === "CREDENTIAL_FILE" || (usesTLS && (intended === "CERT" || intended === "KEY"));
    if (!isSafe) throw new LockdError("invalid", `${unknown} ${advice}`);
    warnOnce(`${unknown} is ignored ${advice}`, "LOCKD_IGNORED_OPTION");
  }
}
