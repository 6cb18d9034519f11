import { readFileSync, statSync } from "node:fs";
import { resolve } from "node:path";
import { env } from "./environment.js";
import { LockdError, messageOf } from "./errors.js";
import { invalid } from "./validate.js";

/** A text file that an option or an environment variable names. */
export class SettingFile {
  /** The name of the option or variable. */
  readonly setting: string;
  /** The absolute path, which stays valid if the working directory changes. */
  readonly path: string;
  /** The contents of a pipe or device, which can be read only once. */
  #streamed: string | undefined;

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

  /** Returns the current contents, or throws if the file is unreadable or empty. */
  read(): string {
    if (this.#streamed) return this.#streamed;
    let text: string;
    try {
      const regular = statSync(this.path).isFile();
      text = decode(readFileSync(this.path)).trim(); // trim also removes a byte order mark
      if (!regular) this.#streamed = text;
    } catch (cause) {
      throw new LockdError("invalid", `read ${this.setting}: ${messageOf(cause)}`, { cause });
    }
    if (!text) throw invalid(this.setting, this.path, "a non-empty file");
    return text;
  }
}

/** Decodes UTF-8, or the UTF-16 that Windows PowerShell writes. The byte order mark is kept. */
function decode(bytes: Buffer): string {
  if (bytes[0] === 0xfe && bytes[1] === 0xff) bytes.swap16();
  return bytes.toString(bytes[0] === 0xff && bytes[1] === 0xfe ? "utf16le" : "utf8");
}
