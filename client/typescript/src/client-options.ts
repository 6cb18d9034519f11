// Checks the arguments of the Client constructor.

import { type ClientOptions, splitAddresses } from "./config.js";
import { LockdError } from "./errors.js";
import {
  boolean,
  callback,
  checkOptions,
  duration,
  isOptions,
  nullable,
  type Rule,
  type Signature,
  text,
  typeName,
  unchecked,
} from "./options.js";
import { invalid } from "./validate.js";

/** The options of tls.connect, except those that select the address or replace the socket. */
const TLS_OPTIONS = `ALPNProtocols allowHalfOpen allowPartialTrustChain autoSelectFamily autoSelectFamilyAttemptTimeout
  blockList ca cert checkServerIdentity ciphers clientCertEngine crl dhparam ecdhCurve enableTrace family highWaterMark
  hints honorCipherOrder keepAlive keepAliveInitialDelay key localAddress localPort lookup maxVersion minDHSize
  minVersion noDelay passphrase pfx privateKeyEngine privateKeyIdentifier pskCallback rejectUnauthorized requestCert
  requestOCSP secureContext secureOptions secureProtocol servername session sessionIdContext sessionTimeout sigalgs
  signal ticketKeys timeout`;

const TLS: Signature = {
  call: "new Client: tls",
  rules: Object.fromEntries(TLS_OPTIONS.split(/\s+/).map((name) => [name, unchecked])),
  hints: [
    { keys: /.(file|path)$/, advice: "use caFile, certFile and keyFile next to tls" },
    { keys: /^(host|port)$/, advice: "use endpoints next to tls, or servername" },
    { keys: /^enabled?$/, advice: "use tls: true or tls: false" },
    { keys: /./, advice: "use the options of tls.connect, such as ca, cert, key and servername" },
  ],
};

const tls: Rule = (label, value) => {
  if (typeof value === "boolean") return value;
  if (!isOptions(value))
    throw invalid(`${label} type`, typeName(value), "true, false or options such as { ca, cert, key }");
  return checkOptions(TLS, value);
};

const endpoints: Rule = (label, value) => {
  const expected = 'text such as "10.0.0.1:7400"';
  for (const each of [value].flat())
    if (typeof each !== "string") throw invalid(`${label} type`, typeName(each), expected);
  // Node.js would resolve a port number as an IPv4 address.
  const port = splitAddresses(value).find((each) => /^\d+$/.test(each));
  if (port) throw invalid(label, port, expected);
  return value;
};

const prefer: Rule = (label, value) => {
  if (value !== "leader" && value !== "learners") throw invalid(label, value, '"leader" or "learners"');
  return value;
};

const CLIENT: Signature = {
  call: "new Client",
  usage: 'new Client("host:port") or new Client({ endpoints, ttl })',
  rules: {
    endpoints: nullable(endpoints),
    prefer: nullable(prefer),
    ttl: nullable(unchecked),
    grace: nullable(duration),
    timeout: nullable(unchecked),
    identity: unchecked,
    program: text,
    tls: nullable(tls),
    caFile: text,
    certFile: text,
    keyFile: text,
    credential: unchecked,
    credentialFile: text,
    insecure: nullable(boolean),
    onSession: callback,
  } satisfies Record<keyof ClientOptions, Rule>,
  hints: [
    {
      keys: /^(lockd)?(endpoint|host|port|addr|address|addresse|url|uri|server|node|socket)s?$/,
      advice: 'use endpoints, as in { endpoints: "10.0.0.1:7400" }',
    },
    { keys: /^(use)?(tls|ssl)|^(secure|ca|cacert|cert|key)$/, advice: "use tls, or caFile, certFile and keyFile" },
    { keys: /^(auth|token|secret|apikey|user|username|password)$/, advice: "use credential or credentialFile" },
    { keys: /prefix$|^namespace$/, advice: "put the prefix in the lock name" },
    { keys: /^(wait|atleast|atmost|yieldafter|signal)$/, advice: "pass it to each call instead" },
  ],
};

/** Combines the constructor's arguments, which are an address, options, or both in that order. */
export function checkClientOptions(args: readonly unknown[]): ClientOptions {
  const [first] = args;
  const startsWithAddress = typeof first === "string" || Array.isArray(first) || first === undefined;
  const [address, input, ...extra] = startsWithAddress ? args : [undefined, ...args];
  const options = checkOptions(CLIENT, input as ClientOptions, extra);
  if (address === undefined) return options;
  if (options.endpoints !== undefined && String(options.endpoints) !== String(address))
    throw new LockdError("invalid", "new Client: the address and the endpoints option differ (pass only one)");
  return checkOptions(CLIENT, { ...options, endpoints: address as string });
}
