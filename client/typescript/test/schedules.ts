/** A yearly schedule whose boundary is about six months away, so that no test can cross it. */
export const YEARLY: string = `0 0 1 ${((new Date().getUTCMonth() + 6) % 12) + 1} * UTC`;

/** Returns a schedule whose period of one minute has just begun. */
export function minuteFromNow(): string {
  return `${new Date().getUTCSeconds()} * * * * *`;
}
