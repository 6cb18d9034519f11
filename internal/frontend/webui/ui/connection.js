// The connection to the node: whether the node responds, whether it has a leader, and who the user is.

import { fetchJSON } from './api.js';
import { sleep, untilVisible } from './sleep.js';

/** @typedef {import('../types').Me} Me */

// A heartbeat needs neither a leader nor a disk, so a working node responds at once. Times are in
// milliseconds.
const heartbeatInterval = 1_000;
const heartbeatTimeout = 3_000;
// A longer time without a heartbeat means that the tab was hidden or the computer was suspended.
const maxHeartbeatGap = 5_000;

/** The node's latest response to a heartbeat. It is set before any view is loaded. @type {Me | undefined} */
export let me;

/**
 * Replaces the identity after the user has signed in or out.
 * @param {Me} [identity] If omitted, the next call of identify requests it.
 */
export function setIdentity(identity) {
	me = identity;
}

/**
 * Sets me, unless it is already set.
 * @param {AbortSignal} signal
 */
export async function identify(signal) {
	me ??= await fetchJSON('me', {}, { signal });
}

/**
 * Sends heartbeats while the tab is visible.
 * @param {AbortSignal} signal Stops the heartbeats.
 * @param {() => void} onChange Called if data that was loaded earlier may be out of date: the node
 *   has returned, has lost or found a leader, or has changed the user's permissions.
 * @param {(error: Error) => void} onError Called for each heartbeat that fails.
 */
export async function monitorNode(signal, onChange, onError) {
	let hasFailed = false;
	let sentAt = Date.now();
	let pause = sleep(heartbeatInterval, signal);
	while (!signal.aborted) {
		await pause;
		await untilVisible(signal);
		if (Date.now() - sentAt > maxHeartbeatGap) onChange();
		sentAt = Date.now();
		pause = sleep(heartbeatInterval, signal);
		try {
			const previous = me;
			me = await fetchJSON('me', {}, { signal, timeout: heartbeatTimeout });
			if (hasFailed || JSON.stringify(me) !== JSON.stringify(previous)) onChange();
			hasFailed = false;
		} catch (e) {
			hasFailed = true;
			if (!signal.aborted) onError(/** @type {Error} */ (e));
		}
	}
}

/**
 * Reads the replicated state. Without a leader, it reads the node's own copy.
 * @param {string} path
 * @param {import('./api.js').Query} query
 * @param {AbortSignal} signal
 */
export const readState = (path, query, signal) =>
	fetchJSON(path, { ...query, stale: me?.no_leader ? 'true' : undefined }, { signal });
