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

/** A text file that an option or an environment variable names. */
export class SettingFile {
  /** The name of the option or variable. */
  readonly setting: string;
  /** The absolute path, which stays valid if the working directory changes. */
  readonly path: string;
  /** The result of the last read. */
  #contents: string | LockdError | undefined;
  /** False if the path was a pipe or device at first, which can be read only once. */
  #regular = true;

  static fromOption(name: string, path: string | undefined): SettingFile | undefined {
    if (path === undefined || path === null || path === "") return undefined;
    if (typeof path !== "string") throw invalid(`${name} type`, typeof path, "the path of a file");
    // The value is omitted from the error, because it may be a private key.
    if (path.includes("-----BEGIN "))
      throw new LockdError("invalid", `invalid ${name}: expected the path of a file, not its contents`);
    return new SettingFile(name, path);
  }

  static fromEnv(name: string): SettingFile | undefined {
    return SettingFile.fromOption(name, env(name));
  }

  private constructor(setting: string, path: string) {
    this.setting = setting;
    this.path = resolve(path);
  }

  /**
   * Returns the contents as of the last read, or throws if the file was unreadable or empty. Only
   * the first call, which the constructor of the client makes, reads the file.
   */
  text(): string {
    this.#contents ??= this.#readFirst();
    if (this.#contents instanceof LockdError) throw this.#contents;
    if (!this.#contents) throw invalid(this.setting, this.path, "a non-empty file");
    return this.#contents;
  }

  /** Reads the file again without blocking the event loop. It never rejects. */
  async reread(): Promise<void> {
    if (!this.#regular) return;
    const read = lastRead.then(() => readOrOpen(this.path));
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

/** Reads a file. For a pipe, it returns a stream, because a thread would wait for the writer. */
async function readOrOpen(path: string): Promise<Buffer | Socket> {
  if (!(await fs.stat(path)).isFIFO()) return await fs.readFile(path);
  const fd = await promisify(open)(path, constants.O_RDONLY | constants.O_NONBLOCK);
  return new Socket({ fd, writable: false }).unref();
}

/** Decodes UTF-8, or the UTF-16 that Windows PowerShell writes. It trims a byte order mark. */
function decode(bytes: Buffer): string {
  if (bytes[0] === 0xfe && bytes[1] === 0xff) bytes.swap16();
  return bytes.toString(bytes[0] === 0xff && bytes[1] === 0xfe ? "utf16le" : "utf8").trim();
}
