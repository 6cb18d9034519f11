/**
 * Emits a process warning of type LockdWarning. Node.js prints it to standard error and passes it
 * to the listeners of `process.on("warning")`.
 */
export function warn(code: string, message: string): void {
  process.emitWarning(message.replace(/\p{Cc}+/gu, " "), { type: "LockdWarning", code });
}
