import type { X509Certificate } from "node:crypto";
import { type ConnectionOptions, createSecureContext } from "node:tls";
import { describeValidity, matchesKey, parseCertificates, repairPEM } from "./certificates.js";
import { env } from "./environment.js";
import { LockdError, messageOf } from "./errors.js";
import { SettingFile } from "./setting-file.js";
import { checkBytes, invalid } from "./validate.js";
import { warnOnce } from "./warnings.js";

const MAX_CREDENTIAL = 8192;

/**
 * The options for TLS and authentication. The client rereads the files for every new connection, so
 * they can be renewed while it runs.
 */
export interface CredentialOptions {
  /**
   * Whether to use TLS, or the options for tls.connect. If it is set, LOCKD_TLS, LOCKD_CACERT,
   * LOCKD_CERT, LOCKD_KEY and LOCKD_SERVER_NAME are not used.
   */
  tls?: boolean | ConnectionOptions | undefined;
  /** The PEM file with the CAs that verify the nodes. It enables TLS. Default: LOCKD_CACERT. */
  caFile?: string | undefined;
  /** The PEM file with the client certificate. It enables TLS. Default: LOCKD_CERT. */
  certFile?: string | undefined;
  /** The PEM file with the private key of `certFile`. Default: LOCKD_KEY. */
  keyFile?: string | undefined;
  /** The secret that authenticates the client. Default: the contents of `credentialFile`. */
  credential?: string | Uint8Array | undefined;
  /** The file that contains the credential. Default: LOCKD_CREDENTIAL_FILE. */
  credentialFile?: string | undefined;
  /**
   * Whether the credential may be sent beyond loopback without TLS. It does not turn off TLS or the
   * verification of certificates. Default: LOCKD_INSECURE, or false.
   */
  insecure?: boolean | undefined;
}

/** The TLS options and the credential for one connection attempt. */
export interface CredentialState {
  tls: ConnectionOptions | undefined;
  credential: Buffer;
  /** Failed reloads and expired certificates, which may explain why a node rejects the client. */
  problems: string[];
  /** Whether replacing a file can fix one of the problems. */
  renewable: boolean;
}

interface TLSFiles {
  ca: SettingFile | undefined;
  cert: SettingFile | undefined;
  key: SettingFile | undefined;
}

interface LoadedTLS {
  /** The concatenated contents of the files. */
  source: string;
  options: ConnectionOptions;
  authorities: X509Certificate[];
  chain: X509Certificate[];
}

/** Provides the current certificates and credential of a client. */
export class Credentials {
  /** Whether the credential would cross a network in plaintext at any address but loopback. */
  readonly loopbackOnly: boolean = false;
  readonly #options: ConnectionOptions = {};
  readonly #files: TLSFiles;
  readonly #credentialFile: SettingFile | undefined;
  #tls: LoadedTLS | undefined;
  /** The last contents that failed to load. Parsing them for every connection would be slow. */
  #rejected: { source: string; error: unknown } | undefined;
  #credential: Buffer;

  /**
   * Reads the files for the first time, and throws if one of them is invalid. `requireTLS` reports
   * that the scheme of an endpoint requires TLS.
   */
  constructor(options: CredentialOptions, requireTLS = false) {
    if (requireTLS && options.tls === false)
      throw new LockdError("invalid", "the scheme of an endpoint requires TLS, but tls is false");
    this.#credentialFile = resolveCredentialFile(options);
    this.#credential = toCredential(this.#credentialFile?.text() ?? options.credential ?? "");
    this.#files = resolveTLSFiles(options);
    const enabled = options.tls ?? (booleanFromEnv("LOCKD_TLS") || requireTLS);
    const insecure = options.insecure ?? booleanFromEnv("LOCKD_INSECURE");
    if (!enabled && !this.#files.ca && !this.#files.cert) {
      this.loopbackOnly = this.#credential.length > 0 && !insecure;
      return;
    }
    if (typeof enabled === "object") this.#options = { ...enabled };
    else if (options.tls !== true) this.#options = { servername: env("LOCKD_SERVER_NAME") };
    // Otherwise NODE_TLS_REJECT_UNAUTHORIZED, set for another service, would disable verification.
    this.#options.rejectUnauthorized ??= true;
    this.#tls = this.#loadTLS();
  }

  /** Reads the files again for the next `reload`. It never rejects, but may never finish. */
  async readFiles(): Promise<void> {
    const { ca, cert, key } = this.#files;
    for (const file of [this.#credentialFile, ca, cert, key]) await file?.reread();
  }

  /**
   * Applies the contents that were last read. If a file is missing or invalid, as it may be during
   * a renewal, the previous contents remain in use. Unchanged contents yield the same `tls` and
   * `credential` objects.
   */
  reload(): CredentialState {
    const failures = [
      describeFailure(() => {
        this.#tls &&= this.#loadTLS();
      }),
      describeFailure(() => {
        const credential = this.#credentialFile && toCredential(this.#credentialFile.text());
        if (credential && !credential.equals(this.#credential)) this.#credential = credential;
      }),
    ];
    const { ca, cert } = this.#files;
    const certificateProblem = this.#tls?.chain
      .map((certificate) => describeValidity(`client certificate ${cert?.path ?? "tls.cert"}`, certificate))
      .find(Boolean);
    // A bundle may contain expired CAs that are no longer used.
    const authorities = this.#tls?.authorities.map((each) => describeValidity(`CA certificate ${ca?.path}`, each));
    const authorityProblem = authorities?.every(Boolean) ? authorities[0] : undefined;
    return {
      tls: this.#tls?.options,
      credential: this.#credential,
      problems: [...failures, certificateProblem, authorityProblem].filter((problem) => problem !== undefined),
      renewable: [...failures, cert && certificateProblem, authorityProblem].some(Boolean),
    };
  }

  #loadTLS(): LoadedTLS {
    const files = this.#files;
    const [ca, cert, key] = [files.ca, files.cert, files.key].map((file) => file && repairPEM(file.text()));
    const source = [ca, cert, key].join("\0");
    if (source === this.#tls?.source) return this.#tls;
    if (source === this.#rejected?.source) throw this.#rejected.error;
    try {
      return { source, ...this.#parseTLS(ca, cert, key) };
    } catch (error) {
      this.#rejected = { source, error };
      throw error;
    }
  }

  #parseTLS(ca: string | undefined, cert: string | undefined, key: string | undefined): Omit<LoadedTLS, "source"> {
    const files = this.#files;
    const options = { ...this.#options, ...(ca && { ca }), ...(cert && { cert, key }) };
    const authorities = ca ? loading([files.ca], () => this.#parseAuthorities(ca)) : [];
    const chain = cert ? loading([files.cert], () => parseCertificates(cert)) : inlineChain(options);
    loading([files.cert, files.key], () => {
      if (key && chain[0] && !matchesKey(chain[0], key, options.passphrase))
        throw new Error("the private key does not match the certificate");
      options.secureContext ??= createSecureContext(options);
    });
    return { options, authorities, chain };
  }

  /** Parses the CAs. Without previous contents, a bundle is used up to its first damaged block. */
  #parseAuthorities(pem: string): X509Certificate[] {
    try {
      return parseCertificates(pem);
    } catch (error) {
      if (this.#tls || !pem.includes("-----END CERTIFICATE-----")) throw error;
      warnOnce(`${this.#files.ca?.setting} ${this.#files.ca?.path}: ${messageOf(error)}`, "LOCKD_CREDENTIALS");
      return [];
    }
  }
}

function resolveCredentialFile({ credential, credentialFile }: CredentialOptions): SettingFile | undefined {
  const file = SettingFile.fromOption("credentialFile", credentialFile);
  if (credential === undefined || credential === null) return file ?? SettingFile.fromEnv("LOCKD_CREDENTIAL_FILE");
  if (file) throw new LockdError("invalid", "set either credential or credentialFile, not both");
  return undefined;
}

function toCredential(value: string | Uint8Array): Buffer {
  return checkBytes("credential", typeof value === "string" ? value.trim() : value, MAX_CREDENTIAL);
}

function resolveTLSFiles({ tls, caFile, certFile, keyFile }: CredentialOptions): TLSFiles {
  const resolveFile = (option: string, path: string | undefined, variable: string, replaces: "ca" | "cert" | "key") => {
    const file = SettingFile.fromOption(option, path);
    if (tls === undefined || tls === null) return file ?? SettingFile.fromEnv(variable);
    if (file && !tls) throw new LockdError("invalid", `${option} requires TLS, but tls is false`);
    const conflicts = [replaces, "secureContext", ...(replaces === "ca" ? [] : (["pfx"] as const))] as const;
    const conflict = typeof tls === "object" && conflicts.find((name) => tls[name]);
    if (file && conflict) throw new LockdError("invalid", `set either tls.${conflict} or ${option}, not both`);
    return file;
  };
  const ca = resolveFile("caFile", caFile, "LOCKD_CACERT", "ca");
  const cert = resolveFile("certFile", certFile, "LOCKD_CERT", "cert");
  const key = resolveFile("keyFile", keyFile, "LOCKD_KEY", "key");
  if (!cert !== !key) {
    const pair = certFile || keyFile ? "certFile and keyFile" : "LOCKD_CERT and LOCKD_KEY";
    throw new LockdError("invalid", `set both ${pair}, or neither`);
  }
  return { ca, cert, key };
}

function booleanFromEnv(name: string): boolean {
  const flag = env(name) ?? "false";
  const enabled = /^(1|t|true|y|yes|on)$/i.test(flag);
  if (!enabled && !/^(0|f|false|n|no|off)$/i.test(flag)) throw invalid(name, flag, "true or false");
  return enabled;
}

/** Returns the certificates in `tls.cert`. They are used only for diagnostics. */
function inlineChain({ cert }: ConnectionOptions): X509Certificate[] {
  try {
    return parseCertificates(String(cert ?? ""));
  } catch {
    return [];
  }
}

/** Calls `load`, and adds the names of the files to its error. */
function loading<T>(files: (SettingFile | undefined)[], load: () => T): T {
  try {
    return load();
  } catch (cause) {
    const names = files.flatMap((file) => (file ? [`${file.setting} ${file.path}`] : [])).join(" and ");
    throw new LockdError("invalid", `load TLS certificates${names && ` from ${names}`}: ${messageOf(cause)}`, {
      cause,
    });
  }
}

function describeFailure(reload: () => void): string | undefined {
  try {
    reload();
    return undefined;
  } catch (error) {
    return `${messageOf(error)} (the previous contents remain in use)`;
  }
}
