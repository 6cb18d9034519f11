// Checks of PEM certificates that OpenSSL either omits or reports without naming the certificate.

import { createPrivateKey, X509Certificate } from "node:crypto";
import { wallClock } from "./real-time.js";

/**
 * Repairs the damage that concatenating and pasting do to PEM text. OpenSSL would silently skip the
 * affected blocks.
 */
export function repairPEM(pem: string): string {
  return pem
    .replace(/\r\n?/g, "\n")
    .replaceAll("\ufeff", "")
    .replaceAll("----------BEGIN ", "-----\n-----BEGIN ")
    .replace(/^[ \t\u00a0]+/gm, "");
}

/** Parses the certificates in PEM text. It throws if there are none or the last one is cut off. */
export function parseCertificates(pem: string): X509Certificate[] {
  const blocks = pem.split(/(?=-----BEGIN )/).filter((block) => /^-----BEGIN [^-]*CERTIFICATE-/.test(block));
  if (blocks.length === 0) throw new Error("no PEM certificate found");
  if (blocks.some((block) => !block.includes("-----END "))) throw new Error("a PEM certificate is truncated");
  return blocks.map((block) => new X509Certificate(block));
}

/** Reports whether a key belongs to a certificate. OpenSSL ignores a key of another algorithm. */
export function matchesKey(certificate: X509Certificate, key: string, passphrase: string | undefined): boolean {
  return certificate.checkPrivateKey(createPrivateKey({ key, passphrase: passphrase ?? "" }));
}

/** Describes a certificate that is outside its validity period, and otherwise returns undefined. */
export function describeValidity(label: string, certificate: X509Certificate): string | undefined {
  const [now, from, to] = [wallClock(), new Date(certificate.validFrom), new Date(certificate.validTo)];
  const name = `${label} (${certificate.subject?.replaceAll("\n", ", ") ?? "no subject"})`;
  if (now > to.getTime()) return `${name} expired at ${formatTime(to)}`;
  if (now < from.getTime()) return `${name} is not valid until ${formatTime(from)}`;
  return undefined;
}

function formatTime(time: Date): string {
  return time.toISOString().replace(".000", "");
}
