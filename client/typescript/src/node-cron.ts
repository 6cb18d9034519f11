// Derives the schedule of a job from the context that node-cron passes to it.

import { LockdError } from "./errors.js";
import { invalid } from "./validate.js";

/** The parts of node-cron's TaskContext that the client uses. */
interface TaskContext {
  date: Date;
  dateLocalIso: string;
  task: { getPattern(): string };
}

interface Field {
  min: number;
  max: number;
  /** The names of the values from `min` up. */
  names?: readonly string[];
}

const MONTHS = "january february march april may june july august september october november december".split(" ");
const WEEKDAYS = "sunday monday tuesday wednesday thursday friday saturday".split(" ");
const FIELDS: readonly Field[] = [
  { min: 0, max: 59 },
  { min: 0, max: 59 },
  { min: 0, max: 23 },
  { min: 1, max: 31 },
  { min: 1, max: 12, names: MONTHS },
  { min: 0, max: 6, names: WEEKDAYS },
];

/** Returns the schedule of the task that has called a job with the context. */
export function nodeCronSchedule(context: unknown, timezone: string | undefined): string {
  if (!isTaskContext(context)) {
    const advice = 'set every, as in { every: "0 3 * * * Europe/Berlin" }';
    throw new LockdError("invalid", `runOnce has no schedule, and its caller is not a task of node-cron (${advice})`);
  }
  const pattern = context.task.getPattern().trim();
  const { expression, needsZone } = translate(pattern);
  if (timezone !== undefined) {
    checkOffset(context, timezone);
    return `${expression} ${timezone}`;
  }
  if (!needsZone) return expression;
  const advice = 'pass the same { timezone: "Europe/Berlin" } to runOnce and to node-cron';
  throw new LockdError("invalid", `runOnce needs the time zone of the schedule "${pattern}" (${advice})`);
}

export function checkTimeZone(timezone: string): void {
  try {
    offsetOf(timezone, new Date(0));
  } catch {
    throw invalid("timezone", timezone, 'a time zone such as "Europe/Berlin" or "UTC"');
  }
}

function isTaskContext(value: unknown): value is TaskContext {
  const { task, dateLocalIso } = Object(value);
  return typeof task?.getPattern === "function" && typeof dateLocalIso === "string";
}

/** Throws if the task's local time shows that it uses another time zone. */
function checkOffset({ date, dateLocalIso }: TaskContext, timezone: string): void {
  if (dateLocalIso.replace(/Z$/, "+00:00").endsWith(offsetOf(timezone, date))) return;
  throw invalid("timezone", timezone, `the time zone of the node-cron task, whose local time is ${dateLocalIso}`);
}

/** Returns the offset from UTC, such as "+01:00". */
function offsetOf(timeZone: string, date: Date): string {
  const text = new Intl.DateTimeFormat("en-US", { timeZone, timeZoneName: "longOffset" }).format(date);
  return /[+-]\d\d:\d\d/.exec(text)?.[0] ?? "+00:00";
}

function translate(pattern: string): { expression: string; needsZone: boolean } {
  if (pattern.startsWith("@")) return { expression: pattern, needsZone: pattern.toLowerCase() !== "@hourly" };
  const texts = pattern.split(/\s+/);
  const fields = FIELDS.slice(-texts.length).map((field, i) => translateField(texts[i] ?? "", field));
  const [hour, day, month, weekday] = fields.slice(-4);
  if (day !== "*" && weekday !== "*") {
    const cause = "node-cron requires both the day of the month and the day of the week, but lockd either one";
    const advice = 'restrict only one, as in "1#1" for the first Monday';
    throw new LockdError("invalid", `runOnce cannot use the schedule "${pattern}": ${cause} (${advice})`);
  }
  return { expression: fields.join(" "), needsZone: [hour, day, month, weekday].some((text) => text !== "*") };
}

/** Replaces names and ranges that wrap around with numbers, and a field that matches always with "*". */
function translateField(text: string, field: Field): string {
  const { min, max, names = [] } = field;
  const numeric = names.reduce(
    (result, name, i) => result.replace(new RegExp(`${name}|${name.slice(0, 3)}`, "gi"), `${min + i}`),
    text,
  );
  const terms = numeric.toUpperCase().split(",");
  const values = new Set(terms.flatMap((term) => expand(term, field)));
  if (text === "?" || values.size > max - min) return "*";
  return terms.map((term) => translateTerm(term, field)).join();
}

function translateTerm(term: string, field: Field): string {
  const [, first, last] = /^(\d+)-(\d+)/.exec(term) ?? [];
  if (Number(first) > Number(last)) return expand(term, field).join();
  return field.names === WEEKDAYS ? term.replace(/^7(?=[L#])/, "0").replace(/^(\d)L$/, "$1#L") : term;
}

/** Returns the values of a number or a range, and none for a term such as "L". */
function expand(term: string, { min, max }: Field): number[] {
  const match = /^(\d+)(?:-(\d+)(?:\/(\d+))?)?$/.exec(term.replace("*", `${min}-${max}`));
  if (!match) return [];
  const [, start, end = start, step = "1"] = match;
  const size = max - min + 1;
  const first = Number(start);
  const last = Number(end) < first ? Number(end) + size : Number(end);
  const count = Math.floor((last - first) / Number(step)) + 1;
  return Array.from({ length: count }, (_, i) => min + ((first + i * Number(step) - min) % size));
}
