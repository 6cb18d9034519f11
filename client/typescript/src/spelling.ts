const UNIT_SUFFIX = /(in)?(ms|millis|milliseconds|secs?|seconds|mins?|minutes)$/;
/** Names of at least this length may have two typing errors instead of one. */
const LONG_NAME = 7;

/** Removes the differences between naming conventions, such as lock_delay and lockDelay. */
export function normalizeName(name: string): string {
  return name.toLowerCase().replace(/[^a-z\d]/g, "");
}

/** Returns the name that `key` probably stands for, or undefined if no name is similar. */
export function closestName(key: string, names: readonly string[]): string | undefined {
  const typed = normalizeName(key);
  const forms = [typed, typed.replace(UNIT_SUFFIX, "")];
  // Words that start differently are usually unrelated, such as grace and trace.
  const isSimilar = (name: string, form: string): boolean =>
    (form[0] === name[0] || form[0] === name[1]) && isWithinEdits(form, name, name.length >= LONG_NAME ? 2 : 1);
  return (
    names.find((name) => forms.includes(normalizeName(name))) ??
    names.find((name) => forms.some((form) => isSimilar(normalizeName(name), form)))
  );
}

/** Reports whether the edit distance is at most `edits`. A transposition counts as one edit. */
function isWithinEdits(a: string, b: string, edits: number): boolean {
  if (edits < 0 || Math.abs(a.length - b.length) > edits) return false;
  if (a === "" || b === "") return true;
  if (a[0] === b[0]) return isWithinEdits(a.slice(1), b.slice(1), edits);
  const skip = (i: number, j: number) => isWithinEdits(a.slice(i), b.slice(j), edits - 1);
  return skip(1, 0) || skip(0, 1) || skip(1, 1) || (a[0] === b[1] && a[1] === b[0] && skip(2, 2));
}
