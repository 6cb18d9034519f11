/** A number of milliseconds, or text with units, such as "500ms", "1.5h", "1d12h" or "10 min". */
export type Duration = number | string;

const UNITS: [names: RegExp, milliseconds: number][] = [
  [/^ns$/i, 1e-6],
  [/^[uµμ]s$/i, 1e-3],
  [/^(ms|msecs?|milliseconds?)$/i, 1],
  [/^(s|secs?|seconds?)$/i, 1000],
  [/^m$/, 60_000], // "M" could mean months.
  [/^(mins?|minutes?)$/i, 60_000],
  [/^(h|hrs?|hours?)$/i, 3_600_000],
  [/^(d|days?)$/i, 86_400_000],
];

/**
 * Converts text to milliseconds. It returns NaN if the text is malformed or has no unit, because
 * "30" could mean seconds, as in the lockd command, or milliseconds.
 */
export function parseDuration(text: string): number {
  const trimmed = text.trim();
  if (trimmed === "0") return 0;
  let total = 0;
  let length = 0;
  for (const [term, amount, unit = ""] of trimmed.matchAll(/(\d+(?:\.\d*)?|\.\d+)\s*(\p{L}+)\s*/guy)) {
    total += Number(amount) * (UNITS.find(([names]) => names.test(unit))?.[1] ?? NaN);
    length += term.length;
  }
  return length > 0 && length === trimmed.length ? Math.round(total * 1e6) / 1e6 : NaN;
}

/** Converts a positive number of milliseconds to text such as "250ms" or "1h30m". */
export function formatDuration(milliseconds: number): string {
  if (milliseconds < 1000) return `${milliseconds}ms`;
  const total = Math.round(milliseconds);
  const parts = { h: Math.floor(total / 3_600_000), m: Math.floor(total / 60_000) % 60, s: (total % 60_000) / 1000 };
  return Object.entries(parts)
    .map(([unit, amount]) => (amount > 0 ? amount + unit : ""))
    .join("");
}
