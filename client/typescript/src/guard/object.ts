import type { CallOptions } from "../context.js";
import { LockdError, messageOf } from "../errors.js";
import { callback, checkOptions } from "../options.js";
import { checkBytes } from "../validate.js";
import { checkCallOptions } from "./options.js";
import { checkFence, checkToken, parseToken, type Token } from "./token.js";

const FENCE_PREFIX = "lockd-fence ";
/** The maximum size of an object, including the fence line. */
const MAX_OBJECT_BYTES = 64 << 20;
/** The maximum number of retries in one read or write. */
const MAX_CONFLICTS = 100;
const MAX_QUOTED_BYTES = 300;
const MISSING_OBJECT_HINT =
  " (S3 also responds with 403 for a missing object unless the caller has s3:ListBucket;" +
  " grant that permission or create the object first)";

export interface FencedObjectOptions {
  /** Signs and sends a request. Default: the global fetch. */
  fetch?: ((url: string, init: RequestInit) => Promise<Response>) | undefined;
}

/** One state of an object. A missing object has no ETag. */
interface Version {
  etag?: string;
  fence: bigint;
  data: Buffer;
}

interface Result {
  status: number;
  etag: string | null;
  body: Buffer;
}

/**
 * An object in a store such as S3 that is protected by an exclusive lock. The store must support
 * If-Match and If-None-Match on PUT requests. The stored object consists of the line
 * "lockd-fence TOKEN" followed by the data, and has at most 64 MiB.
 *
 * Never delete the object, because that also deletes the fence.
 */
export class FencedObject {
  readonly #url: string;
  /** The URL without its query string, which may contain a signature. */
  readonly #name: string;
  readonly #fetch: FencedObjectOptions["fetch"];

  constructor(url: string | URL, options: FencedObjectOptions = {}) {
    const parsed = URL.canParse(String(url)) ? new URL(url) : undefined;
    if (!parsed || !/^https?:$/.test(parsed.protocol) || parsed.username || parsed.password)
      throw new LockdError("invalid", "invalid object URL: expected http:// or https://, without a user or password");
    this.#url = parsed.href;
    this.#name = parsed.origin + parsed.pathname;
    this.#fetch = checkOptions({ call: "new FencedObject", rules: { fetch: callback } }, options).fetch;
  }

  /**
   * Stores the token in the object and returns the data. Afterward, earlier holders can no longer
   * modify the object. A missing object is created with empty data. It rejects with a
   * StaleTokenError if the object contains a higher token.
   */
  async read(token: Token, options: CallOptions = {}): Promise<Buffer> {
    return await this.#update(checkToken(token), undefined, checkCallOptions("FencedObject.read", options));
  }

  /**
   * Replaces the data. It rejects with a StaleTokenError if the object contains a higher token.
   * After any other error, the write may still take effect, but never after a later holder has
   * read.
   */
  async write(token: Token, data: string | Uint8Array, options: CallOptions = {}): Promise<void> {
    const bytes = checkBytes("data", data, Infinity);
    await this.#update(checkToken(token), bytes, checkCallOptions("FencedObject.write", options));
  }

  /** Stores the token and the replacement, if there is one. It returns the previous data. */
  async #update(token: bigint, replacement: Buffer | undefined, signal: AbortSignal | undefined): Promise<Buffer> {
    for (let conflicts = 0; ; conflicts++) {
      const { etag, fence, data } = await this.#get(signal);
      checkFence(this.#name, token, fence);
      if (!replacement && fence === token) return data;
      const body = Buffer.concat([Buffer.from(`${FENCE_PREFIX}${token}\n`), replacement ?? data]);
      if (body.length > MAX_OBJECT_BYTES) throw this.#tooLarge("write");
      const headers = etag ? { "If-Match": etag } : { "If-None-Match": "*" };
      // A redirect can turn a PUT into a GET, whose 200 would look like a successful write.
      const result = await this.#send("write", { method: "PUT", headers, body, redirect: "manual" }, signal);
      if ([200, 201, 204].includes(result.status)) return data;
      if (![409, 412].includes(result.status)) throw this.#statusError("write", result);
      if (conflicts === MAX_CONFLICTS) throw this.#statusError("write", result, " (too many concurrent modifications)");
    }
  }

  async #get(signal: AbortSignal | undefined): Promise<Version> {
    // Disable compression, because it can change the ETag.
    const result = await this.#send("read", { method: "GET", headers: { "Accept-Encoding": "identity" } }, signal);
    const { status, etag, body } = result;
    if (status === 404) return { fence: 0n, data: Buffer.alloc(0) };
    if (status !== 200) throw this.#statusError("read", result, status === 403 ? MISSING_OBJECT_HINT : "");
    if (!etag) throw this.#error("unsupported", "read", "the response has no ETag");
    const end = body.includes("\n") ? body.indexOf("\n") : body.length;
    const line = body.toString("latin1", 0, end);
    const fence = line.startsWith(FENCE_PREFIX) ? parseToken(line.slice(FENCE_PREFIX.length).trim()) : undefined;
    if (fence === undefined)
      throw this.#error("invalid", "read", `the object does not start with a fence line such as "${FENCE_PREFIX}0"`);
    return { etag, fence, data: body.subarray(end + 1) };
  }

  async #send(operation: string, init: RequestInit, signal: AbortSignal | undefined): Promise<Result> {
    signal?.throwIfAborted();
    try {
      const response = await (this.#fetch ?? fetch)(this.#url, { ...init, signal: signal ?? null });
      if (init.method === "PUT" && (response.redirected || Math.floor(response.status / 100) === 3)) {
        await response.body?.cancel();
        throw this.#error("invalid", operation, "the response is a redirect; use the final URL");
      }
      const chunks: Uint8Array[] = [];
      let length = 0;
      for await (const chunk of response.body ?? []) {
        length += chunk.length;
        if (length > MAX_OBJECT_BYTES) throw this.#tooLarge(operation);
        chunks.push(chunk);
      }
      return { status: response.status, etag: response.headers.get("ETag"), body: Buffer.concat(chunks) };
    } catch (error) {
      signal?.throwIfAborted();
      if (error instanceof LockdError) throw error;
      // fetch reports the reason in `cause`. Other implementations include the URL in the message.
      const message = messageOf((error as Error | undefined)?.cause ?? error);
      throw this.#error("unavailable", operation, message.replaceAll(this.#url, this.#name));
    }
  }

  #statusError(operation: string, { status, body }: Result, hint = ""): LockdError {
    const quoted = JSON.stringify(body.toString("utf8", 0, MAX_QUOTED_BYTES));
    const code = status === 401 || status === 403 ? "forbidden" : status >= 500 ? "unavailable" : "refused";
    return this.#error(code, operation, `status ${status}: ${quoted}${hint}`);
  }

  #tooLarge(operation: string): LockdError {
    return this.#error("limit", operation, `the object is larger than ${MAX_OBJECT_BYTES >> 20} MiB`);
  }

  #error(code: LockdError["code"], operation: string, detail: string): LockdError {
    return new LockdError(code, `${operation} ${JSON.stringify(this.#name)}: ${detail}`);
  }
}
