// Decides whether constructor keys such as host, port and url were meant to select the cluster.
// They are also common in the configuration of an application, where they mean something else.

import { DEFAULT_ENDPOINT, splitAddresses } from "./config.js";
import { env } from "./environment.js";
import { type Hint, isOptions, type Values } from "./options.js";

const advice = 'use endpoints, as in { endpoints: "10.0.0.1:7400" }';
const ADDRESS_KEYS =
  /^(lockd|server|node|seed|root|base|startup|cluster)?(endpoint|host|hostname|addr|address|addresse|url|uri|server|node|seed|sentinel|cluster|target|ip|connection|connectionstring|dsn)s?$|^(lockd|socket)$/;
const WEB_PORT = /^(80|443|300\d|4000|5000|8000|8080|8443)$/;
const OTHER_SERVICE = /^(postgres|mysql|mongodb|redis|amqp|sqlite|file)[\w+]*:/i;
const ROUTE = /^\/(?!.*\.sock)/;

export const ADDRESS_HINTS: Hint[] = [
  { keys: ADDRESS_KEYS, advice, option: "endpoints", unsafe: true, unless: isHarmlessAddress },
  {
    keys: /^(config|options|settings)$/,
    advice,
    option: "endpoints",
    unsafe: true,
    unless: (_, nested) => isOptions(nested) && !Object.keys(nested).some((key) => ADDRESS_KEYS.test(key)),
  },
  {
    keys: /^(lockd)?port$/,
    advice,
    unsafe: true,
    unless: (options, port) =>
      options.host === "0.0.0.0" ||
      isWebServer({ port }) ||
      splitAddresses(options.endpoints).every((each) => /:\d+$/.test(each)) ||
      endpointsInUse(options).some((each) => each.endsWith(`:${port}`)),
  },
];

/** Reports whether the value belongs to another service, or to the cluster that is used anyway. */
function isHarmlessAddress(options: Values, value: unknown): boolean {
  if (typeof value === "boolean") return true;
  if (isOptions(value)) return isWebServer(value);
  return splitAddresses(value).every((text) => {
    const address = normalize(text, options.port);
    const [, host, port] = /^(.*):(\d+)$/.exec(address) ?? [];
    return (
      OTHER_SERVICE.test(text) ||
      ROUTE.test(text) ||
      isWebServer({ host, port }) ||
      endpointsInUse(options).includes(address)
    );
  });
}

/** Reports whether the address is probably the one on which the application listens. */
function isWebServer({ host = "localhost", port }: Values): boolean {
  const isLocal = host === "localhost" || host === "127.0.0.1";
  return host === "0.0.0.0" || (isLocal && (WEB_PORT.test(String(port)) || String(port) === env("PORT")));
}

/** Reports whether two lists of addresses have a node in common. */
export function shareEndpoint(a: unknown, b: unknown): boolean {
  const known = splitAddresses(a).map((each) => normalize(each));
  return splitAddresses(b).some((each) => known.includes(normalize(each)));
}

export function endpointsInUse({ endpoints }: Values): string[] {
  return splitAddresses(endpoints ?? env("LOCKD_ENDPOINTS") ?? DEFAULT_ENDPOINT).map((each) => normalize(each));
}

/** Converts an address to host:port. It keeps a scheme that requires TLS. */
function normalize(address: string, port?: unknown): string {
  const bare = address.replace(/^(lockd|tcp|http):\/\/|\/$/gi, "").replace(/^localhost(?=:|$)/, "127.0.0.1");
  return /:\d+$/.test(bare) ? bare : `${bare}:${port ?? 7400}`;
}
