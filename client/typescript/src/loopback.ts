// Keeps a credential without TLS on this host. See "Settings" in client/README.md.

import { BlockList, isIPv6 } from "node:net";
import { LockdError } from "./errors.js";

const REFUSAL =
  "a credential is not sent beyond loopback without TLS; configure TLS (LOCKD_CACERT or caFile), " +
  "or set LOCKD_INSECURE=true to allow plaintext";

/**
 * Returns the loopback addresses of an endpoint, and throws if there is none.
 *
 * The error is permanent only for a configured endpoint. A client that reaches the cluster through
 * a local proxy also learns the nodes' own addresses, and must outlast a restart of that proxy.
 */
export function requireLoopback(addresses: string[], isConfigured: boolean): string[] {
  const loopback = new BlockList();
  loopback.addSubnet("127.0.0.0", 8);
  loopback.addAddress("::1", "ipv6");
  // A connection to the unspecified address stays on this host.
  loopback.addAddress("0.0.0.0");
  loopback.addAddress("::", "ipv6");
  const local = addresses.filter((ip) => loopback.check(ip, isIPv6(ip) ? "ipv6" : "ipv4"));
  if (local.length === 0) throw new LockdError(isConfigured ? "invalid" : "unavailable", REFUSAL);
  return local;
}
