// Reloads the current view when its data changes.

import { watch } from './api.js';
import { sleep } from './sleep.js';
import { usedStaleData } from './stale.js';

/**
 * @typedef {object} View
 * @property {string} title
 * @property {import('./api.js').Query} [watch] The locks to watch. If omitted, the view is polled.
 * @property {number} [minInterval] Minimum time between reloads, in milliseconds. A load may
 *   change it.
 * @property {number} [maxInterval] Time after which the view is reloaded without an event.
 * @property {boolean} [updatesInPlace] Keeps the focus and scroll position if only the URL's query
 *   changes.
 * @property {(signal: AbortSignal, viewSignal: AbortSignal) => Promise<import('./dom.js').Child[]>} load
 *   The first signal is aborted before the next reload, and the second when the user leaves the view.
 */

// Times between reloads, in milliseconds. Changes of liveness cause no events, so even a view with a
// watch is polled.
const defaultMinInterval = 500;
const defaultMaxInterval = 5_000;
const retryInterval = 5_000;

// A watch cannot start without a leader. After this many milliseconds, the view is loaded anyway.
const watchStartTimeout = 1_000;

/**
 * Resolves when document.hidden has the given value, or when the signal is aborted.
 * @param {boolean} hidden
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
const waitForHidden = (hidden, signal) =>
	new Promise((resolve) => {
		const check = () => {
			if (document.hidden !== hidden && !signal.aborted) return;
			document.removeEventListener('visibilitychange', check);
			signal.removeEventListener('abort', check);
			resolve();
		};
		document.addEventListener('visibilitychange', check);
		signal.addEventListener('abort', check);
		check();
	});

/**
 * Loads a view, and reloads it after each event, subject to a minimum interval. A background tab
 * sends no requests and closes its watch.
 * @param {View} view
 * @param {AbortSignal} signal Stops the loop.
 * @param {(children: import('./dom.js').Child[], isStale: boolean) => void} onLoad
 * @param {(error: Error) => void} onError
 */
export async function refreshLoop(view, signal, onLoad, onError) {
	const { maxInterval = defaultMaxInterval } = view;
	while (!signal.aborted) {
		await waitForHidden(false, signal);
		const iteration = new AbortController();
		const abort = () => iteration.abort();
		signal.addEventListener('abort', abort, { once: true });
		try {
			const started = view.watch ? watch(view.watch, iteration.signal) : Promise.reject(new Error('no watch'));
			const changed = started.then(({ event }) => event).catch(() => sleep(maxInterval, iteration.signal));
			await Promise.race([started.catch(() => {}), sleep(watchStartTimeout, iteration.signal)]);
			const children = await view.load(iteration.signal, signal);
			if (signal.aborted) return;
			onLoad(children, usedStaleData(iteration.signal));
			await Promise.race([changed, sleep(maxInterval, iteration.signal), waitForHidden(true, iteration.signal)]);
		} catch (e) {
			if (signal.aborted) return;
			onError(/** @type {Error} */ (e));
			await sleep(retryInterval, signal);
		} finally {
			abort();
			signal.removeEventListener('abort', abort);
		}
		await sleep(view.minInterval ?? defaultMinInterval, signal);
	}
}
