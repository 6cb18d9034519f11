// A minimal MessagePack codec for the types that the protocol uses. The client avoids dependencies
// because npm does not install them for a package linked by path.

import { isUint8Array } from "node:util/types";

export type Value = null | boolean | number | bigint | string | Uint8Array | readonly Value[];

const MAX_DEPTH = 8;

/** Encodes a value. Numbers must be non-negative integers. */
export function encode(value: Value): Buffer {
  const parts: Uint8Array[] = [];
  append(parts, value);
  return Buffer.concat(parts);
}

function append(parts: Uint8Array[], value: Value): void {
  if (value === null) {
    parts.push(Uint8Array.of(0xc0));
  } else if (typeof value === "boolean") {
    parts.push(Uint8Array.of(value ? 0xc3 : 0xc2));
  } else if (typeof value === "number" || typeof value === "bigint") {
    parts.push(value < 128 ? Uint8Array.of(Number(value)) : header(0xcc, value));
  } else if (typeof value === "string") {
    const text = Buffer.from(value);
    parts.push(text.length < 32 ? Uint8Array.of(0xa0 + text.length) : header(0xd9, text.length), text);
  } else if (isUint8Array(value)) {
    parts.push(header(0xc4, value.length), value);
  } else {
    parts.push(value.length < 16 ? Uint8Array.of(0x90 + value.length) : header(0xdc, value.length, [2, 4]));
    for (const item of value) append(parts, item);
  }
}

/**
 * Encodes a tag followed by n in the smallest integer size that fits. Each type has consecutive
 * tags, one for each size.
 */
function header(firstTag: number, n: number | bigint, widths = [1, 2, 4, 8]): Buffer {
  const width = widths.find((bytes) => n < 256 ** bytes) ?? 8;
  const buffer = Buffer.allocUnsafe(9);
  buffer.writeBigUInt64BE(BigInt(n), 1);
  buffer[8 - width] = firstTag + widths.indexOf(width);
  return buffer.subarray(8 - width);
}

/** Decodes exactly one value, or throws. As the protocol permits, it rounds numbers above 2^53. */
export function decode(buffer: Buffer): Value {
  let offset = 0;

  function take(length: number): Buffer {
    if (length > buffer.length - offset) throw new Error("msgpack: the value is truncated");
    offset += length;
    return buffer.subarray(offset - length, offset);
  }

  function uint(width: number): number {
    return width === 8 ? Number(take(8).readBigUInt64BE()) : take(width).readUIntBE(0, width);
  }

  function array(length: number, depth: number): Value[] {
    if (depth === MAX_DEPTH) throw new Error("msgpack: arrays are nested too deeply");
    const items: Value[] = [];
    while (items.length < length) items.push(next(depth + 1));
    return items;
  }

  function next(depth: number): Value {
    const tag = uint(1);
    if (tag < 0x80) return tag;
    if (tag >= 0x90 && tag <= 0x9f) return array(tag - 0x90, depth);
    if (tag >= 0xa0 && tag <= 0xbf) return take(tag - 0xa0).toString();
    if (tag === 0xc0) return null;
    if (tag === 0xc2 || tag === 0xc3) return tag === 0xc3;
    if (tag >= 0xc4 && tag <= 0xc6) return Buffer.from(take(uint(1 << (tag - 0xc4))));
    if (tag >= 0xcc && tag <= 0xcf) return uint(1 << (tag - 0xcc));
    if (tag >= 0xd9 && tag <= 0xdb) return take(uint(1 << (tag - 0xd9))).toString();
    if (tag === 0xdc || tag === 0xdd) return array(uint(2 << (tag - 0xdc)), depth);
    throw new Error(`msgpack: unexpected tag 0x${tag.toString(16)}`);
  }

  const value = next(0);
  if (offset < buffer.length) throw new Error("msgpack: trailing bytes after the value");
  return value;
}
