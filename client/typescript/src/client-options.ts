// Checks the arguments of the Client constructor. An ignored setting could select another cluster
// or disable TLS.

import { ADDRESS_HINTS } from "./address-hints.js";
import { type ClientOptions, splitAddresses } from "./config.js";
import type { Duration } from "./duration.js";
import { env } from "./environment.js";
import { LockdError } from "./errors.js";
import {
  boolean,
  callback,
  checkOptions,
  duration,
  type Hint,
  isOptions,
  lenient,
  nullable,
  type Rule,
  type Signature,
  text,
  typeName,
  unchecked,
  type Values,
} from "./options.js";
import { invalid } from "./validate.js";
import { warnOnce } from "./warnings.js";

/** The options of tls.connect and tls.createSecureContext. */
const TLS_OPTIONS =
  `ALPNProtocols allowPartialTrustChain ca cert checkServerIdentity ciphers clientCertEngine crl dhparam
  ecdhCurve enableTrace highWaterMark honorCipherOrder key lookup maxVersion minDHSize minVersion passphrase pfx
  privateKeyEngine privateKeyIdentifier pskCallback rejectUnauthorized requestCert requestOCSP secureContext
  secureOptions secureProtocol servername session sessionIdContext sessionTimeout sigalgs ticketKeys timeout`.split(
    /\s+/,
  );

const TLS: Signature = {
  call: "new Client: tls",
  rules: Object.fromEntries(TLS_OPTIONS.map((name) => [name, unchecked])),
  unsafeTypos: ["ca", "cert", "key", "pfx", "crl", "secureContext", "checkServerIdentity", "minVersion"],
  hints: [
    {
      keys: /(file|path)$/,
      advice: "use caFile, certFile and keyFile next to tls",
      unsafe: true,
      unless: ({ ca, cert, pfx, secureContext }, _, key) =>
        Boolean(secureContext ?? (/^ca/i.test(key) ? ca : (cert ?? pfx))),
    },
    {
      keys: /cert|^(private|client)key$|^root|^context$/,
      advice: "use ca, cert and key, or secureContext",
      unsafe: true,
    },
    {
      keys: /^enabled?$/,
      advice: "use tls: true or tls: false",
      unless: (_, enabled) => enabled === true,
    },
    { keys: /verify|insecure|^(sni|hostname)$/, advice: "use servername or rejectUnauthorized" },
  ],
};

const tls: Rule = (label, value) => {
  if (isOptions(value)) {
    checkOptions(TLS, value);
    return value;
  }
  // An empty variable must not disable TLS.
  if (value === "" || Number.isNaN(value)) return lenient(boolean, () => true)(label, "?");
  // The value may be a certificate, which would not be used, or a private key.
  if (typeof value === "object" || (typeof value === "string" && !/^\s*\w{1,5}\s*$/.test(value)))
    throw invalid(`${label} type`, typeName(value), "true, false or options such as { ca, cert, key }");
  return boolean(label, value);
};

// Node.js would resolve a port number as an IPv4 address.
const endpoints: Rule = (label, value) => {
  if (typeof value === "boolean" || isPlainAddress(value) || splitAddresses(value).some((each) => /^\d+$/.test(each)))
    throw invalid(label, isPlainAddress(value) ? "{ host, port }" : value, 'text such as "10.0.0.1:7400"');
  return value;
};

const prefer: Rule = (label, value) => {
  if (value === "leader" || value === "learners") return value;
  warnOnce(`invalid ${label} is ignored (use "leader" or "learners")`);
  return undefined;
};

function isPlainAddress(value: unknown): boolean {
  return String(value).includes("[object Object]");
}

const CREDENTIAL_KEYS = /^(lockd)?(auth|authtoken|token|accesstoken|secret|apikey|user|username|pass|password)(file)?$/;
const TLS_KEYS = /^(lockd|use|enable)?(tls|ssl)|^(secure|ca|cacert|cert|pfx|rejectunauthorized)(file|path)?$/;

export const NAMESPACE: Hint = {
  keys: /^((key|lock|name)?prefix|namespace)$/,
  advice: "put the prefix in the lock name",
};

/** Reports whether a misplaced TLS option agrees with `tls`, or the program has disabled TLS. */
function agreesWithTLS({ tls, caFile }: Values, value: unknown): boolean {
  if (value === false || tls === false) return true;
  if (tls === undefined && (caFile ?? env("LOCKD_CACERT"))) return true;
  return value === true ? Boolean(tls) : isOptions(tls) && Object.values(tls).includes(value);
}

const CLIENT: Signature = {
  call: "new Client",
  usage: 'new Client("host:port") or new Client({ endpoints, ttl })',
  rules: {
    endpoints: nullable(endpoints),
    prefer: nullable(prefer),
    ttl: nullable(unchecked),
    grace: (label, value) => (value ? duration(label, value) : 0),
    timeout: nullable(unchecked),
    identity: unchecked,
    program: lenient(text),
    tls: nullable(tls),
    caFile: text,
    certFile: text,
    keyFile: text,
    credential: unchecked,
    credentialFile: text,
    onSession: callback,
  } satisfies Record<keyof ClientOptions, Rule>,
  unsafeTypos: ["endpoints", "tls", "caFile", "certFile", "keyFile"],
  // Any first argument may be an address. A later one may be an address or contain settings.
  unsafeArgument: (value, afterOptions) =>
    afterOptions
      ? typeof value === "string" || (isOptions(value) && ("endpoints" in value || "tls" in value))
      : value !== false,
  hints: [
    ...ADDRESS_HINTS,
    NAMESPACE,
    { keys: TLS_KEYS, advice: "use tls, or caFile, certFile and keyFile", unsafe: true, unless: agreesWithTLS },
    // A cluster that requires a credential rejects the client.
    { keys: CREDENTIAL_KEYS, advice: "use credential or credentialFile" },
    {
      keys: /^(client|connection|holder|owner)(name|id)$|^(owner|holder|identifier)$/,
      advice: "use identity",
    },
    { keys: /^(session|lock|default)(ttl|duration)|^sessiontimeout/, advice: "use ttl", option: "ttl" },
    { keys: /^(connect|connection|dial|command|request|socket)timeout/, advice: "use timeout" },
    { keys: /^(atleast|yieldafter)$/, advice: "pass it to each call instead" },
  ],
};

/** Combines the constructor's arguments, which are an address, options, or both in that order. */
export function checkClientOptions(args: readonly unknown[]): ClientOptions<Duration> {
  const [first] = args;
  const startsWithAddress = typeof first === "string" || Array.isArray(first) || first === undefined;
  const [address, input, ...extra] = startsWithAddress ? args : [undefined, ...args];
  if (address === undefined) return checkOptions(CLIENT, input as ClientOptions, extra);
  // The hints depend on the address, so it is added before the check.
  const options = isOptions(input) ? input : checkOptions(CLIENT, input as Values);
  if (options.endpoints !== undefined && String(options.endpoints) !== String(address))
    throw new LockdError("invalid", "new Client: the address and the endpoints option differ (pass only one)");
  return checkOptions(CLIENT, Object.create(options, { endpoints: { value: address } }), extra);
}
