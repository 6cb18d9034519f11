// A minimal MessagePack codec for the types that the protocol uses. The client avoids dependencies
// because npm does not install them for a package linked by path.

import { isUint8Array } from "node:util/types";

export type Value = null | boolean | number | bigint | string | Uint8Array | readonly Value[];

const MAX_DEPTH = 8;

/** Encodes a value. Numbers must be non-negative integers. */
export function encode(value: Value): Buffer {
  const encoder = new Encoder();
  encoder.value(value);
  return encoder.bytes();
}

/** Appends to a buffer that grows as needed. */
export class Encoder {
  /** The number of bytes written. Reducing it discards the last bytes. */
  length = 0;
  #buffer = Buffer.allocUnsafe(256);

  /** Returns the bytes written, without copying them. */
  bytes(): Buffer {
    return this.#buffer.subarray(0, this.length);
  }

  value(value: Value): void {
    if (typeof value === "number") {
      if (value < 128) this.#byte(value);
      else this.#header(0xcc, value);
    } else if (Array.isArray(value)) {
      this.#array(value);
    } else if (value === null) {
      this.#byte(0xc0);
    } else if (typeof value === "boolean") {
      this.#byte(value ? 0xc3 : 0xc2);
    } else if (typeof value === "string") {
      this.#string(value);
    } else if (typeof value === "bigint") {
      this.#byte(0xcf);
      const offset = this.#extend(8);
      this.#buffer.writeBigUInt64BE(value, offset);
    } else if (isUint8Array(value)) {
      this.#header(0xc4, value.length);
      const offset = this.#extend(value.length);
      this.#buffer.set(value, offset);
    } else {
      throw new TypeError(`msgpack: cannot encode a value of type ${typeof value}`);
    }
  }

  /** Appends a big-endian integer of at most four bytes, without a tag. */
  uint(n: number, width: number): void {
    this.setUint(this.#extend(width), n, width);
  }

  #byte(n: number): void {
    const offset = this.#extend(1);
    this.#buffer[offset] = n;
  }

  /** Is like `uint`, but overwrites the bytes at an offset. */
  setUint(offset: number, n: number, width: number): void {
    for (let i = width - 1, rest = n; i >= 0; i--, rest >>>= 8) this.#buffer[offset + i] = rest;
  }

  #string(text: string): void {
    const length = Buffer.byteLength(text);
    if (length < 32) this.#byte(0xa0 + length);
    else this.#header(0xd9, length);
    const offset = this.#extend(length);
    // A loop copies short ASCII text faster than a call of native code.
    if (length < 32 && length === text.length)
      for (let i = 0; i < length; i++) this.#buffer[offset + i] = text.charCodeAt(i);
    else this.#buffer.write(text, offset);
  }

  #array(items: readonly Value[]): void {
    if (items.length < 16) {
      this.#byte(0x90 + items.length);
    } else {
      const isShort = items.length < 2 ** 16;
      this.#byte(isShort ? 0xdc : 0xdd);
      this.uint(items.length, isShort ? 2 : 4);
    }
    for (let i = 0; i < items.length; i++) this.value(items[i] as Value);
  }

  /**
   * Appends a tag followed by n in the smallest integer size that fits. Each type has consecutive
   * tags for 1, 2, 4 and 8 bytes.
   */
  #header(firstTag: number, n: number): void {
    if (n < 2 ** 32) {
      const size = n < 2 ** 8 ? 0 : n < 2 ** 16 ? 1 : 2;
      this.#byte(firstTag + size);
      this.uint(n, 1 << size);
    } else {
      this.#byte(firstTag + 3);
      this.uint(Math.floor(n / 2 ** 32), 4);
      this.uint(n % 2 ** 32, 4);
    }
  }

  /** Adds uninitialized bytes and returns their offset. It may replace the buffer. */
  #extend(count: number): number {
    const offset = this.length;
    this.length += count;
    if (this.length > this.#buffer.length) {
      const larger = Buffer.allocUnsafe(2 * this.length);
      larger.set(this.#buffer);
      this.#buffer = larger;
    }
    return offset;
  }
}

/**
 * Decodes a range that contains exactly one value, or throws. As the protocol permits, it rounds
 * numbers above 2^53.
 */
export function decode(buffer: Buffer, start = 0, end: number = buffer.length): Value {
  const decoder = new Decoder(buffer, start, end);
  const value = decoder.value(0);
  if (decoder.offset < end) throw new Error("msgpack: trailing bytes after the value");
  return value;
}

class Decoder {
  offset: number;
  readonly #buffer: Buffer;
  readonly #end: number;

  constructor(buffer: Buffer, start: number, end: number) {
    this.offset = start;
    this.#buffer = buffer;
    this.#end = end;
  }

  value(depth: number): Value {
    const tag = this.#buffer[this.#skip(1)] ?? 0;
    if (tag < 0x80) return tag;
    if (tag >= 0x90 && tag <= 0x9f) return this.#array(tag - 0x90, depth);
    if (tag >= 0xa0 && tag <= 0xbf) return this.#string(tag - 0xa0);
    if (tag === 0xc0) return null;
    if (tag === 0xc2 || tag === 0xc3) return tag === 0xc3;
    if (tag >= 0xc4 && tag <= 0xc6) return this.#bytes(this.#uint(1 << (tag - 0xc4)));
    if (tag >= 0xcc && tag <= 0xce) return this.#uint(1 << (tag - 0xcc));
    if (tag === 0xcf) return this.#uint(4) * 2 ** 32 + this.#uint(4);
    if (tag >= 0xd9 && tag <= 0xdb) return this.#string(this.#uint(1 << (tag - 0xd9)));
    if (tag === 0xdc || tag === 0xdd) return this.#array(this.#uint(2 << (tag - 0xdc)), depth);
    throw new Error(`msgpack: unexpected tag 0x${tag.toString(16)}`);
  }

  #uint(width: number): number {
    let n = 0;
    for (let i = this.#skip(width); i < this.offset; i++) n = n * 256 + (this.#buffer[i] ?? 0);
    return n;
  }

  #string(length: number): string {
    return length === 0 ? "" : this.#buffer.toString("utf8", this.#skip(length), this.offset);
  }

  #bytes(length: number): Buffer {
    const start = this.#skip(length);
    const bytes = Buffer.allocUnsafe(length);
    this.#buffer.copy(bytes, 0, start, this.offset);
    return bytes;
  }

  #array(length: number, depth: number): Value[] {
    if (depth === MAX_DEPTH) throw new Error("msgpack: arrays are nested too deeply");
    this.#require(length); // Each item has at least one byte.
    const items = new Array<Value>(length);
    for (let i = 0; i < length; i++) items[i] = this.value(depth + 1);
    return items;
  }

  /** Consumes bytes and returns their offset. */
  #skip(count: number): number {
    this.#require(count);
    this.offset += count;
    return this.offset - count;
  }

  #require(count: number): void {
    if (count > this.#end - this.offset) throw new Error("msgpack: the value is truncated");
  }
}
