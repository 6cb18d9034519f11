/** Returns the value of an environment variable, or undefined if it is unset or blank. */
export function env(name: string): string | undefined {
  return process.env[name]?.trim() || undefined;
}
