/**
 * The functions whose result does not depend on the caller, so that one call can serve several
 * callers. A function of the application is never among them, because it may select a tenant
 * through an AsyncLocalStorage.
 */
export const shareable: WeakSet<object> = new WeakSet();
