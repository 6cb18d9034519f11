// The connection to the node: whether the node responds, whether it has a leader, and who the user is.

import { fetchJSON, silenceMessage } from './api.js';
import { sleep, untilVisible } from './sleep.js';

/** @typedef {import('../types').Me} Me */

// A heartbeat needs neither a leader nor a disk, so a working node responds at once. Times are in
// milliseconds.
const heartbeatInterval = 1_000;
const minHeartbeatTimeout = 3_000;

/** The node's latest response to a heartbeat. It is set before any view is loaded. @type {Me | undefined} */
export let me;

/** The error of the latest heartbeat, if that has failed. @type {Error | undefined} */
export let outage;

/**
 * Replaces the identity after the user has signed in or out.
 * @param {Me} [identity] If omitted, the next call of identify requests it.
 */
export function setIdentity(identity) {
	me = identity;
	outage = undefined;
}

/**
 * Sets me, unless it is already set.
 * @param {AbortSignal} signal
 */
export async function identify(signal) {
	me ??= await fetchJSON('me', {}, { signal });
}

// The duration of the latest heartbeat that has succeeded, even if it was too late.
let latency = 0;

/**
 * Sends one heartbeat. Its timeout follows the latency, so that a very slow node remains usable.
 * @param {AbortSignal} signal
 * @returns {Promise<Me>}
 */
async function sendHeartbeat(signal) {
	const start = performance.now();
	const response = fetchJSON('me', {}, { signal, priority: 'high' }).then((result) => {
		latency = performance.now() - start;
		return result;
	});
	const result = await Promise.race([response, sleep(Math.max(minHeartbeatTimeout, 2 * latency), signal)]);
	if (!result) throw new Error(silenceMessage);
	return result;
}

/**
 * Sends heartbeats while the tab is visible.
 * @param {AbortSignal} signal Stops the heartbeats.
 * @param {() => void} onChange Called if earlier data and pending requests must be discarded: the
 *   node is silent or has returned, has lost or found a leader, or has changed the user's permissions.
 * @param {(error: Error) => void} onError Called for each heartbeat that fails.
 */
export async function monitorNode(signal, onChange, onError) {
	let pause = sleep(outage ? 0 : heartbeatInterval, signal);
	while (!signal.aborted) {
		await pause;
		await untilVisible(signal);
		pause = sleep(heartbeatInterval, signal);
		try {
			const previous = me;
			me = await sendHeartbeat(signal);
			if (outage || JSON.stringify(me) !== JSON.stringify(previous)) onChange();
			outage = undefined;
		} catch (e) {
			if (signal.aborted) return;
			outage = /** @type {Error} */ (e);
			onError(outage);
			onChange(); // hung requests would keep the next heartbeat from getting a connection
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
