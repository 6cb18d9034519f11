// Reads that fall back to the node's own copy of the state if the cluster has no leader.

import { getJSON } from './api.js';
import { sleep } from './sleep.js';

// Without a leader, a read blocks until the API's timeout. After this many milliseconds, the UI
// checks whether a missing leader is the cause.
const slowReadThreshold = 1_000;

let isLeaderless = false;
/** @type {Promise<void> | undefined} */
let pendingCheck;
/** Signals of the loads that received stale data. @type {WeakSet<AbortSignal>} */
const staleLoads = new WeakSet();

/** Updates isLeaderless. Concurrent calls share one request. */
const checkLeader = () =>
	(pendingCheck ??= getJSON('cluster')
		.then((cluster) => !cluster.status.leader)
		.catch(() => false) // the read itself reports the error
		.then((result) => {
			isLeaderless = result;
			pendingCheck = undefined;
		}));

/**
 * Like getJSON, but repeats the request with stale=true if the node has no leader.
 * @param {string} path
 * @param {import('./api.js').Query} query
 * @param {AbortSignal} signal
 * @returns {Promise<any>}
 */
export async function readState(path, query, signal) {
	if (isLeaderless) {
		checkLeader(); // a later read uses the result
	} else {
		const response = getJSON(path, query, signal);
		const isAvailable = response.then(
			() => true,
			(e) => e.status !== 503,
		);
		if (await Promise.race([isAvailable, sleep(slowReadThreshold, signal)])) return response;
		const check = checkLeader();
		await Promise.race([check, isAvailable.then((ok) => (ok ? undefined : check))]);
		if (!isLeaderless) return response;
	}
	staleLoads.add(signal);
	return getJSON(path, { ...query, stale: 'true' }, signal);
}

/**
 * Reports whether readState has returned stale data for a signal.
 * @param {AbortSignal} signal
 */
export const usedStaleData = (signal) => staleLoads.has(signal);
