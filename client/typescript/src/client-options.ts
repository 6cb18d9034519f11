// Checks the arguments of the Client constructor. An ignored setting could select another cluster
// or disable TLS.

import type { ClientOptions } from "./config.js";
import type { Duration } from "./duration.js";
import { LockdError } from "./errors.js";
import {
  boolean,
  callback,
  checkOptions,
  duration,
  type Hint,
  isOptions,
  nullable,
  type Rule,
  type Signature,
  text,
  typeName,
  unchecked,
  type Values,
} from "./options.js";
import { invalid } from "./validate.js";

const USE_ENDPOINTS = 'use endpoints, as in { endpoints: "10.0.0.1:7400" }';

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
  hints: [
    { keys: /(file|path)$/, advice: "use caFile, certFile and keyFile next to tls" },
    { keys: /cert|^(private|client)key$|^root|^context$/, advice: "use ca, cert and key, or secureContext" },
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
  // The value may be a private key, and an empty variable must not disable TLS.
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

function isPlainAddress(value: unknown): boolean {
  return String(value).includes("[object Object]");
}

function splitAddresses(value: unknown): string[] {
  return String(value)
    .split(/[\s,]+/)
    .filter(Boolean);
}

const hasEndpoints = (options: Values): boolean => Boolean(options.endpoints);
const hasPorts = (options: Values): boolean => splitAddresses(options.endpoints).every((each) => /:\d+$/.test(each));

const ADDRESS_KEYS =
  /^(lockd|server|node|seed|root|base|startup|cluster)?(endpoint|host|hostname|addr|address|addresse|url|uri|server|node|seed|sentinel|cluster|target|ip|connection|connectionstring|dsn)s?$/;
const CREDENTIAL_KEYS = /^(lockd)?(auth|authtoken|token|accesstoken|secret|apikey|user|username|pass|password)(file)?$/;
const TLS_KEYS =
  /^(lockd|use|enable)?(tls|ssl)|^(secure|ca|cacert|cert|key|pfx|servername|rejectunauthorized)(file|path)?$/;

export const NAMESPACE_HINT: Hint = {
  keys: /^((key|lock|name)?prefix|namespace|db|database)$/,
  advice: "put the prefix in the lock name",
};

const CLIENT: Signature = {
  call: "new Client",
  usage: 'new Client("host:port") or new Client({ endpoints, ttl })',
  rules: {
    endpoints: nullable(endpoints),
    ttl: nullable(unchecked),
    grace: (label, value) => (value === null || value === false || value === "" ? 0 : duration(label, value)),
    timeout: nullable(unchecked),
    identity: unchecked,
    program: unchecked,
    tls: nullable(tls),
    caFile: text,
    certFile: text,
    keyFile: text,
    credential: unchecked,
    credentialFile: text,
    onSession: callback,
  } satisfies Record<keyof ClientOptions, Rule>,
  hints: [
    { keys: ADDRESS_KEYS, advice: USE_ENDPOINTS, unless: hasEndpoints },
    { keys: /^(lockd|socket|path|config|options|settings)$/, advice: USE_ENDPOINTS, unless: hasEndpoints },
    { keys: /^(lockd)?port$/, advice: USE_ENDPOINTS, unless: hasPorts },
    { keys: CREDENTIAL_KEYS, advice: "use credential or credentialFile" },
    { keys: TLS_KEYS, advice: "use tls, or caFile, certFile and keyFile" },
    NAMESPACE_HINT,
    { keys: /^(client|connection|holder|owner)(name|id)$|^(owner|holder|identifier)$/, advice: "use identity" },
    {
      keys: /^(session|lock|lease|default)(ttl|timeout|duration)|^(lease|duration|expir|graceperiod)/,
      advice: "use ttl, or grace for a closed connection",
    },
    { keys: /^(connect|connection|dial|command|request|socket)timeout/, advice: "use timeout" },
    {
      keys: /^(max|default)?wait|^(acquire|blocking)timeout|^(max)?retr(y|ies)/,
      advice: "pass wait to each lock call; requests are retried until timeout",
    },
    {
      keys: /^(shared|slots|priority|atleast|lockdelay|reentrant|signal|yieldafter)$/,
      advice: "pass it to each call instead",
    },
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
