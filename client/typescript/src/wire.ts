// Frames, message types and codes, as client/messages.md defines them.

import { decode, type Encoder, type Value } from "./msgpack.js";
import { TimeSlice } from "./time-slice.js";

export const Type = {
  Hello: 0x01,
  Welcome: 0x02,
  Goodbye: 0x03,
  KeepAlive: 0x04,
  KeepAliveResponse: 0x05,
  Open: 0x10,
  Close: 0x11,
  Acquire: 0x12,
  Release: 0x13,
  Cancel: 0x14,
  SetValue: 0x15,
  RenewLease: 0x16,
  ReleaseLease: 0x17,
  TakeLease: 0x18,
  Break: 0x19,
  Nominate: 0x1b,
  Ready: 0x1c,
  AcquireWithMinHold: 0x1d,
  ReleaseLeaseAfter: 0x1f,
  CheckTokens: 0x20,
  Get: 0x21,
  List: 0x22,
  Watch: 0x28,
  AcquireWithOptions: 0x2d,
  CloseOnDisconnect: 0x2e,
  ForgetJob: 0x30,
  SetPool: 0x31,
  WaitOver: 0x40,
  Revoked: 0x41,
  SessionEnded: 0x42,
  Changed: 0x43,
  Resync: 0x44,
  Nodes: 0x45,
  Nominated: 0x47,
  SuccessorReady: 0x48,
  DiskStalled: 0x49,
  Throttle: 0x4a,
  Reply: 0x80,
  Failure: 0x81,
} as const;

export const Code = {
  OK: 1,
  Granted: 2,
  Reentered: 3,
  Queued: 4,
  TimedOut: 6,
  NotHeld: 8,
  Gone: 9,
  AlreadyHeld: 10,
  WrongKind: 11,
  SessionUnknown: 12,
  Embargo: 16,
  Skipped: 27,
  RunFailed: 28,
  PeriodOver: 31,
  JobTableFull: 33,
  NoPool: 34,
  Move: 35,
  Overloaded: 107,
  DiskFull: 108,
} as const;

export const NO_ID: Buffer = Buffer.alloc(16);
export const FOREVER: bigint = 2n ** 63n - 1n;

const MAX_FRAME = 1 << 20;
const NO_VALUES: readonly Value[] = [];

/** Reports whether two cluster incarnations differ. NO_ID, which a new node may send, matches any. */
export function incarnationsDiffer(a: Buffer, b: Buffer): boolean {
  return !a.equals(NO_ID) && !b.equals(NO_ID) && !a.equals(b);
}

export function nanoseconds(milliseconds: number): number {
  return Math.ceil(milliseconds * 1e6);
}

/**
 * The fields of a message or struct, accessed by position. A missing field returns the zero value,
 * and a field of the wrong type throws.
 */
export class Fields {
  readonly #values: readonly Value[];

  constructor(value: Value) {
    this.#values = Array.isArray(value) ? value : mismatch("an array");
  }

  number(position: number): number {
    const value = this.#values[position] ?? 0;
    return typeof value === "number" ? value : mismatch("a number");
  }

  milliseconds(position: number): number {
    return this.number(position) / 1e6;
  }

  boolean(position: number): boolean {
    const value = this.#values[position] ?? false;
    return typeof value === "boolean" ? value : mismatch("a boolean");
  }

  string(position: number): string {
    const value = this.#values[position] ?? "";
    return typeof value === "string" ? value : mismatch("a string");
  }

  strings(position: number): string[] {
    const list = this.struct(position);
    return list.#values.map((_, i) => list.string(i));
  }

  bytes(position: number): Buffer {
    const value = this.#values[position] ?? Buffer.alloc(0);
    return Buffer.isBuffer(value) ? value : mismatch("bytes");
  }

  struct(position: number): Fields {
    return new Fields(this.#values[position] ?? NO_VALUES);
  }

  structs(position: number): Fields[] {
    return this.struct(position).#values.map((value) => new Fields(value));
  }
}

function mismatch(expected: string): never {
  throw new Error(`malformed message: expected ${expected}`);
}

export interface Message {
  type: number;
  fields: Fields;
}

/** Appends a frame. If a field cannot be encoded, it throws and appends nothing. */
export function appendFrame(output: Encoder, type: number, fields: readonly Value[]): void {
  const start = output.length;
  try {
    output.uint(0, 4);
    output.uint(type, 1);
    output.value(fields);
    output.setUint(start, output.length - start - 4, 4);
  } catch (error) {
    output.length = start;
    throw error;
  }
}

/**
 * The number of bytes that are read without letting timers run. A timer can start a failover, which
 * discards the replies that have already arrived.
 */
const BATCH_SIZE = 16 * 1024;
/**
 * The number of bytes that each chunk adds to a batch. Small chunks share a batch because the timer
 * of a time slice would otherwise wake the process once more for every reply.
 */
const CHUNK_COST = 1024;

/** Splits a byte stream into messages. It costs less than the asynchronous iterator of a socket. */
export class MessageReader {
  readonly #resume: () => void;
  readonly #slice = new TimeSlice();
  #buffer: Buffer = Buffer.alloc(0);
  #offset = 0;
  /** The number of bytes that may still be read without a pause. */
  #batch = 0;
  /** Set while `read` waits for the stream. */
  #arrival: PromiseWithResolvers<void> | undefined;
  #error: Error | undefined;

  /** `resume` is called whenever the reader needs more bytes. */
  constructor(resume: () => void) {
    this.#resume = resume;
  }

  /** Adds a chunk, and returns whether a `read` was waiting. If not, the stream should pause. */
  push(chunk: Buffer): boolean {
    const hasRest = this.#offset < this.#buffer.length;
    this.#buffer = hasRest ? Buffer.concat([this.#buffer.subarray(this.#offset), chunk]) : chunk;
    this.#offset = 0;
    this.#batch -= CHUNK_COST;
    this.#arrival?.resolve();
    return this.#arrival !== undefined;
  }

  /** Makes `read` reject after the remaining messages. Only the first call has an effect. */
  end(error: Error): void {
    this.#error ??= error;
    this.#arrival?.resolve();
  }

  /** Returns the next message, or a promise if it has to wait. Calls must not overlap. */
  read(): Message | Promise<Message> {
    const length = this.#frameLength();
    if (length === undefined) return this.#readAfterArrival();
    this.#batch -= length;
    if (this.#batch < 0) {
      this.#batch = BATCH_SIZE - length;
      const pause = this.#slice.check();
      if (pause) return pause.then(() => this.#take(length));
    }
    return this.#take(length);
  }

  async #readAfterArrival(): Promise<Message> {
    if (this.#error) throw this.#error;
    this.#arrival = Promise.withResolvers<void>();
    this.#resume();
    await this.#arrival.promise;
    this.#arrival = undefined;
    return this.read();
  }

  #take(length: number): Message {
    const start = this.#offset + 4;
    this.#offset = start + length;
    return { type: this.#buffer.readUInt8(start), fields: new Fields(decode(this.#buffer, start + 1, this.#offset)) };
  }

  /** Returns the length of the next frame, or undefined if it has not arrived completely. */
  #frameLength(): number | undefined {
    const available = this.#buffer.length - this.#offset - 4;
    if (available < 0) return undefined;
    const length = this.#buffer.readUInt32BE(this.#offset);
    if (length < 2 || length > MAX_FRAME)
      throw new Error("invalid frame: the address is not a lockd client port, or it requires TLS");
    return length <= available ? length : undefined;
  }
}
