// Caching of responses that are slow or expensive.

import { sleep } from './sleep.js';

// A view waits this many milliseconds for a response. A later response appears at the next reload.
const maxWait = 1_000;

/**
 * Returns a function that yields the latest result of load, or undefined if there is none yet. The
 * function starts a new request if the result is older than maxAge, or if it is older than minAge
 * and either the key has changed or the request failed. Ages are in milliseconds.
 * @template T
 * @param {(signal: AbortSignal) => Promise<T>} load
 * @param {number} maxAge
 * @param {number} [minAge]
 * @returns {(viewSignal: AbortSignal, key?: string) => Promise<T | undefined>}
 */
export function backgroundLoader(load, maxAge, minAge = maxAge) {
	/** @type {{ result?: Promise<T>, key?: string, loadedAt: number }} */
	let latest = { loadedAt: -Infinity };
	let isLoading = false;
	return async (viewSignal, key = '') => {
		if (!isLoading && performance.now() - latest.loadedAt >= (key === latest.key ? maxAge : minAge)) {
			isLoading = true;
			const result = load(viewSignal);
			const stored = Promise.allSettled([result]).then(([{ status }]) => {
				latest = { result, key: status === 'fulfilled' ? key : undefined, loadedAt: performance.now() };
				isLoading = false;
			});
			await Promise.race([stored, sleep(maxWait, viewSignal)]);
		}
		return latest.result;
	};
}
