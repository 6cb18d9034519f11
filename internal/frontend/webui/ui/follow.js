// Keeps what is shown up to date.

import { watch } from './api.js';

/**
 * @typedef {object} View
 * @property {string} title
 * @property {import('./api.js').Query} [watch] the locks that it shows; without any it is read again after a while
 * @property {number} [least] how long it stays as it is, in milliseconds, however much happens
 * @property {(signal: AbortSignal) => Promise<import('./dom.js').Child[]>} load
 */

// How long a view stays as it is, in milliseconds.
const least = 500; // if the view says nothing else
const most = 15_000; // if nothing happens
const blind = 5_000; // if nobody tells what happens, and after an error
const patience = 1_000; // for a watch to begin, which it does not without a leader; what can be read is shown then

/**
 * Ends after a time, or when the signal is given.
 * @param {number} ms
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
const pause = (ms, signal) => new Promise((resolve) => {
	const over = () => {
		clearTimeout(timer);
		signal.removeEventListener('abort', over);
		resolve();
	};
	const timer = setTimeout(over, signal.aborted ? 0 : ms);
	signal.addEventListener('abort', over);
});

/**
 * Ends when somebody looks at the page, or looks away. A page in the background asks for nothing and keeps no connection.
 * @param {boolean} hidden
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
const seen = (hidden, signal) => new Promise((resolve) => {
	const look = () => {
		if (document.hidden !== hidden && !signal.aborted) return;
		document.removeEventListener('visibilitychange', look);
		signal.removeEventListener('abort', look);
		resolve();
	};
	document.addEventListener('visibilitychange', look);
	signal.addEventListener('abort', look);
	look();
});

/**
 * Loads a view again and again: after each event, but with a pause between them.
 * @param {View} view
 * @param {AbortSignal} signal ends it
 * @param {(parts: import('./dom.js').Child[]) => void} show
 * @param {(why: Error) => void} fail
 */
export async function follow(view, signal, show, fail) {
	while (!signal.aborted) {
		await seen(false, signal);
		const round = new AbortController();
		const end = () => round.abort();
		signal.addEventListener('abort', end, { once: true });
		try {
			const watching = view.watch ? watch(view.watch, round.signal) : Promise.reject(new Error('not watched'));
			const changed = watching.then(({ event }) => event).catch(() => pause(blind, round.signal));
			await Promise.race([watching.catch(() => {}), pause(patience, round.signal)]);
			show(await view.load(round.signal));
			await Promise.race([changed, pause(most, round.signal), seen(true, round.signal)]);
		} catch (e) {
			if (signal.aborted) return;
			fail(/** @type {Error} */ (e));
			await pause(blind, signal);
		} finally {
			end();
			signal.removeEventListener('abort', end);
		}
		await pause(view.least ?? least, signal);
	}
}
