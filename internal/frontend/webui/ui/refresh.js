// Keeps the current view up to date, and reports when that fails.

import { may } from './access.js';
import { fetchJSON, watch } from './api.js';
import { identify, me, monitorNode, outage } from './connection.js';
import { sleep, untilVisible } from './sleep.js';

/**
 * @typedef {import('./dom.js').Child} Child
 *
 * @typedef {object} View
 * @property {string} title
 * @property {string} [prefix] Name prefix of the locks that the view lists. It is omitted if the
 *   node either returns or denies all of the view's data.
 * @property {{ name?: string, prefix?: string }} [watch] The locks whose changes cause a reload.
 * @property {number} [minInterval] Minimum time between reloads, in milliseconds. A load may
 *   change it.
 * @property {number} [maxInterval] Time after which the view is reloaded without an event.
 * @property {boolean} [updatesInPlace] Keeps the focus and scroll position if only the URL's query
 *   changes.
 * @property {(signal: AbortSignal, connectionSignal: AbortSignal) => Promise<Child[]>} load
 *   The first signal is aborted before the next reload, and the second when the connection changes
 *   or the user leaves the view.
 *
 * @typedef {object} Listener
 * @property {(view: View, children: Child[], unreachable: string[]) => void} onLoad The last
 *   argument names the nodes that do not respond, if there is no leader.
 * @property {(view: View) => void} onDelay Called when a load is taking long.
 * @property {(error: Error) => void} onError Called when a load or a heartbeat has failed.
 */

// Times in milliseconds. Changes of liveness cause no events, so even a view with a watch is polled.
const defaultMinInterval = 500;
const defaultMaxInterval = 3_000;
// A load is late after this time. During a view's first load, the page shows other or older data.
const firstLoadDelay = 500;
const minReloadDelay = 3_000;
// A longer pause between loads means that the tab was hidden or the computer was suspended.
const maxPause = 5_000;
// If a watch has not started after this time, the view is loaded anyway.
const watchStartTimeout = 300;

let reloadRequest = Promise.withResolvers();

/** Reloads the current view as soon as its minimum interval permits. */
export const requestReload = () => reloadRequest.resolve(undefined);

/**
 * Loads a view repeatedly. When the connection changes, it aborts all requests and loads the view at
 * once.
 * @param {View} view
 * @param {AbortSignal} signal Stops the loop.
 * @param {Listener} listener
 */
export async function refreshLoop(view, signal, listener) {
	let connection = new AbortController();
	monitorNode(signal, () => connection.abort(), listener.onError);
	while (!signal.aborted) {
		connection = new AbortController();
		const connectionSignal = AbortSignal.any([signal, connection.signal]);
		let delay = firstLoadDelay;
		let startedAt = Date.now();
		while (!connectionSignal.aborted) {
			await untilVisible(connectionSignal);
			if (Date.now() - startedAt > delay + maxPause) delay = firstLoadDelay;
			startedAt = Date.now();
			const took = await refreshOnce(view, connectionSignal, delay, listener);
			delay = Math.max(minReloadDelay, 2 * took); // a link that is always slow is not an outage
		}
	}
}

/**
 * Loads a view, and waits until the next load is due. Returns the duration of the load.
 * @param {View} view
 * @param {AbortSignal} connectionSignal
 * @param {number} delay Time after which the load is late.
 * @param {Listener} listener
 */
async function refreshOnce(view, connectionSignal, delay, { onLoad, onDelay, onError }) {
	const iteration = new AbortController();
	const signal = AbortSignal.any([connectionSignal, iteration.signal]);
	const delayTimer = setTimeout(() => (outage ? onError(outage) : onDelay(view)), delay);
	const start = performance.now();
	reloadRequest = Promise.withResolvers();
	try {
		await identify(signal);
		if (view.watch) await startWatch(view.watch, signal);
		const loading = view.load(signal, connectionSignal);
		const [children, unreachable] = await Promise.all([loading, findUnreachable(signal)]);
		if (outage) throw outage; // a view can consist entirely of cached or pending results
		if (!signal.aborted) onLoad(view, children, unreachable);
	} catch (e) {
		if (!signal.aborted) onError(/** @type {Error} */ (e));
	}
	clearTimeout(delayTimer);
	const took = performance.now() - start;
	const minPause = sleep(view.minInterval ?? defaultMinInterval, connectionSignal);
	await Promise.race([reloadRequest.promise, sleep(view.maxInterval ?? defaultMaxInterval, signal)]);
	iteration.abort();
	await minPause;
	return took;
}

/**
 * Requests a reload at the next event. If the watch fails, polling takes its place.
 * @param {NonNullable<View['watch']>} query
 * @param {AbortSignal} signal
 */
async function startWatch(query, signal) {
	if (me?.no_leader || !may('watch', query.name ?? query.prefix ?? '')) return;
	const started = watch(query, signal);
	started.then(({ event }) => event).then(requestReload, () => {});
	await Promise.race([started.catch(() => {}), sleep(watchStartTimeout, signal)]);
}

/**
 * @param {AbortSignal} signal
 * @returns {Promise<string[]>}
 */
async function findUnreachable(signal) {
	if (!me?.no_leader) return [];
	/** @type {import('../types').Cluster | undefined} */
	const cluster = await fetchJSON('cluster', {}, { signal }).catch(() => undefined); // the view reports errors
	return cluster?.unreachable ?? [];
}
