// Reloads the current view when its data changes.

import { watch } from './api.js';

/**
 * @typedef {object} View
 * @property {string} title
 * @property {import('./api.js').Query} [watch] The locks to watch. If omitted, the view is polled.
 * @property {number} [minInterval] Minimum time between reloads, in milliseconds.
 * @property {(signal: AbortSignal) => Promise<import('./dom.js').Child[]>} load
 */

// Times between reloads, in milliseconds.
const defaultMinInterval = 500;
const maxInterval = 15_000; // applies if a watch reports no events
const pollInterval = 5_000; // applies if there is no watch, and after an error

// A watch cannot start without a leader. After this many milliseconds, the view is loaded anyway.
const watchStartTimeout = 1_000;

/**
 * Resolves after a delay, or when the signal is aborted.
 * @param {number} ms
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
const sleep = (ms, signal) =>
	new Promise((resolve) => {
		const finish = () => {
			clearTimeout(timer);
			signal.removeEventListener('abort', finish);
			resolve();
		};
		const timer = setTimeout(finish, signal.aborted ? 0 : ms);
		signal.addEventListener('abort', finish);
	});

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
 * @param {(children: import('./dom.js').Child[]) => void} onLoad
 * @param {(error: Error) => void} onError
 */
export async function refreshLoop(view, signal, onLoad, onError) {
	while (!signal.aborted) {
		await waitForHidden(false, signal);
		const iteration = new AbortController();
		const abort = () => iteration.abort();
		signal.addEventListener('abort', abort, { once: true });
		try {
			const started = view.watch ? watch(view.watch, iteration.signal) : Promise.reject(new Error('no watch'));
			const changed = started.then(({ event }) => event).catch(() => sleep(pollInterval, iteration.signal));
			await Promise.race([started.catch(() => {}), sleep(watchStartTimeout, iteration.signal)]);
			onLoad(await view.load(iteration.signal));
			await Promise.race([changed, sleep(maxInterval, iteration.signal), waitForHidden(true, iteration.signal)]);
		} catch (e) {
			if (signal.aborted) return;
			onError(/** @type {Error} */ (e));
			await sleep(pollInterval, signal);
		} finally {
			abort();
			signal.removeEventListener('abort', abort);
		}
		await sleep(view.minInterval ?? defaultMinInterval, signal);
	}
}
