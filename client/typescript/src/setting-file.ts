import { constants, open, readFileSync, statSync } from "node:fs";
import fs from "node:fs/promises";
import { Socket } from "node:net";
import { resolve } from "node:path";
import { promisify } from "node:util";
import { ignore } from "./abort.js";
import { env } from "./environment.js";
import { LockdError, messageOf } from "./errors.js";
import { invalid } from "./validate.js";

/**
 * The last read that was started. A read that hangs occupies one of the four threads that Node.js
 * uses for files and DNS, so all clients together read only one file at a time.
 */
let lastRead: Promise<unknown> = Promise.resolve();

/** The files that `SettingFile.fromEnv` returns during a call of `EnvFiles.use`. */
let provided: readonly SettingFile[] = [];

/** A text file that an option or an environment variable names. */
export class SettingFile {
  /** The name of the option or variable. */
  readonly setting: string;
  /** The absolute path, which stays valid if the working directory changes. */
  readonly path: string;
  /** The result of the last read. */
  #contents: string | LockdError | undefined;
  /** False if the path was a pipe or device at first, which can be read only once. */
  #regular: boolean | undefined;

  static fromOption(name: string, path: string | undefined): SettingFile | undefined {
    if (path === undefined || path === null || path === "") return undefined;
    if (typeof path !== "string") throw invalid(`${name} type`, typeof path, "the path of a file");
    // The value is omitted from the error, because it may be a private key.
    if (path.includes("-----BEGIN "))
      throw new LockdError("invalid", `invalid ${name}: expected the path of a file, not its contents`);
    return new SettingFile(name, path);
  }

  static fromEnv(name: string): SettingFile | undefined {
    return provided.find(({ setting }) => setting === name) ?? SettingFile.fromOption(name, env(name));
  }

  private constructor(setting: string, path: string) {
    this.setting = setting;
    this.path = resolve(path);
  }

  /**
   * Returns the contents as of the last read, or throws if the file was unreadable or empty. Only
   * the first call, which the constructor of the client makes, reads the file, and never for a file
   * that belongs to `EnvFiles`.
   */
  text(): string {
    if (!provided.includes(this)) this.#contents ??= this.#readFirst();
    if (this.#contents instanceof LockdError) throw this.#contents;
    if (!this.#contents) throw invalid(this.setting, this.path, "a non-empty file");
    return this.#contents;
  }

  /** Reads the file again without blocking the event loop. It never rejects. */
  async reread(): Promise<void> {
    if (this.#regular === false) return;
    const read = lastRead.then(async () => {
      const stats = await fs.stat(this.path);
      this.#regular ??= stats.isFile();
      return await (stats.isFIFO() ? openPipe(this.path) : fs.readFile(this.path));
    });
    lastRead = read.catch(ignore);
    try {
      const source = await read;
      this.#contents = decode(source instanceof Socket ? Buffer.concat(await source.toArray()) : source);
    } catch (cause) {
      this.#contents = this.#error(cause);
    }
  }

  #readFirst(): string | LockdError {
    try {
      this.#regular = statSync(this.path).isFile();
      return decode(readFileSync(this.path));
    } catch (cause) {
      return this.#error(cause);
    }
  }

  #error(cause: unknown): LockdError {
    return new LockdError("invalid", `read ${this.setting}: ${messageOf(cause)}`, { cause });
  }
}

const FILE_VARIABLES = ["LOCKD_CREDENTIAL_FILE", "LOCKD_CACERT", "LOCKD_CERT", "LOCKD_KEY"];

/** The files that the environment names, for clients that are created without blocking. */
export class EnvFiles {
  readonly #values = FILE_VARIABLES.map(env);
  readonly #files = FILE_VARIABLES.flatMap((name) => SettingFile.fromEnv(name) ?? []);
  #reading: Promise<unknown> | undefined;

  /** Whether the variables still name these files. */
  get current(): boolean {
    return FILE_VARIABLES.every((name, i) => env(name) === this.#values[i]);
  }

  /** Reads the files, or joins the read that is in progress. It may never finish. */
  async read(): Promise<void> {
    this.#reading ??= Promise.all(this.#files.map((file) => file.reread())).finally(() => {
      this.#reading = undefined;
    });
    await this.#reading;
  }

  /** Makes the client that `create` constructs use these files. An unread file counts as empty. */
  use<T>(create: () => T): T {
    provided = this.#files;
    try {
      return create();
    } finally {
      provided = [];
    }
  }
}

/** Opens a pipe as a stream, because a thread would wait for the writer. */
async function openPipe(path: string): Promise<Socket> {
  const fd = await promisify(open)(path, constants.O_RDONLY | constants.O_NONBLOCK);
  return new Socket({ fd, writable: false }).unref();
}

/** Decodes UTF-8, or the UTF-16 that Windows PowerShell writes. It trims a byte order mark. */
function decode(bytes: Buffer): string {
  if (bytes[0] === 0xfe && bytes[1] === 0xff) bytes.swap16();
  return bytes.toString(bytes[0] === 0xff && bytes[1] === 0xfe ? "utf16le" : "utf8").trim();
}
