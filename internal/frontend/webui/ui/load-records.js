// Loading and caching of history records.

import { ApiError, fetchJSON, lockRequest } from './api.js';
import { resolvePeriod, toInterval } from './period.js';
import { requestReload } from './refresh.js';
import { sleep } from './sleep.js';

/**
 * @typedef {import('../types').History} History
 * @typedef {import('./period.js').Interval} Interval
 * @typedef {History & { interval: Interval, gaps: Interval[], beforeStart?: Interval, loadedAt: Date }} Records
 *   beforeStart is the part of the interval before the history starts. It is not among the gaps.
 */

// Shorter gaps, in milliseconds, are differences between the clocks of the browser and the nodes.
const minGap = 3_000;

// A history query reads the disk of every node, so its result is reused for this many times as long
// as the query took, up to maxReuse milliseconds.
const reuseFactor = 20;
const maxReuse = 60_000;
// After an error or if a node did not respond, the pause is as long as the query, but at least this.
const minPartialReuse = 1_000;
// A view waits this many milliseconds for a query. A later result causes a reload.
const maxWait = 200;

/**
 * Returns a function that yields the latest result of a history query, or undefined if there is
 * none yet. It repeats the query in the background, and at once when the connection has changed.
 * @template {Records} T
 * @param {(signal: AbortSignal) => Promise<T>} load
 * @param {(records: T) => number} [minReuse] In milliseconds.
 * @returns {(connectionSignal: AbortSignal) => Promise<T | undefined>}
 */
export function recordsLoader(load, minReuse = () => 0) {
	/** @type {Promise<T> | undefined} */
	let latest;
	let expiry = 0;
	let previousTook = 0; // of a complete result
	/** @type {AbortSignal | undefined} */
	let usedSignal;
	/** @param {AbortSignal} signal */
	const update = async (signal) => {
		usedSignal = signal;
		expiry = Infinity;
		const start = performance.now();
		const result = load(signal);
		const [outcome] = await Promise.allSettled([result]);
		if (signal.aborted) return;
		const took = performance.now() - start;
		const isComplete = outcome.status === 'fulfilled' && outcome.value.silent.length === 0;
		// A single slow query may only have waited for a node that was paused.
		const cost = Math.min(took, previousTook);
		previousTook = isComplete ? took : 0;
		let reuse = Math.max(took, minPartialReuse);
		if (isComplete) reuse = Math.max(Math.min(reuseFactor * cost, maxReuse), minReuse(outcome.value));
		else if (outcome.status === 'rejected' && !(outcome.reason instanceof ApiError)) reuse = 0;
		latest = result;
		expiry = Date.now() + reuse;
		if (took > maxWait) requestReload();
	};
	return async (connectionSignal) => {
		const isDue = connectionSignal !== usedSignal || Date.now() >= expiry;
		if (isDue) await Promise.race([update(connectionSignal), sleep(maxWait, connectionSignal)]);
		return latest;
	};
}

/**
 * Loads the history of one lock, or of the locks that match query.prefix if name is empty.
 * @param {string} name
 * @param {import('./period.js').Period} period
 * @param {import('./api.js').Query} query
 * @param {AbortSignal} signal
 * @returns {Promise<Records>}
 */
export async function loadRecords(name, period, query, signal) {
	const interval = resolvePeriod(period);
	const [path, target] = name ? lockRequest(name, 'history') : ['history', {}];
	const params = { ...query, ...target, since: period.since, until: period.until || undefined };
	/** @type {History} */
	const history = await fetchJSON(path, params, { signal });
	const gaps = findGaps(interval, history.coverage.map(toInterval));
	const beforeStart = gaps[0]?.from === interval.from && precedesHistory(gaps[0], history) ? gaps.shift() : undefined;
	return { ...history, interval, gaps, beforeStart, loadedAt: new Date() };
}

/**
 * Returns the records of all kinds.
 * @param {History} history
 */
export const allRecords = (history) => [
	...history.holds,
	...history.failed_waits,
	...history.summaries,
	...(history.wait_summaries ?? []),
];

/**
 * Reports whether the history starts at the end of a gap: the result is complete from then on, and
 * nothing suggests that a node has earlier records.
 * @param {Interval} gap
 * @param {History} history
 */
function precedesHistory(gap, history) {
	if (history.truncated || history.silent.length > 0 || history.outdated) return false;
	const ends = allRecords(history).map((r) => ('to' in r ? Date.parse(r.to) : (r.ended_ms ?? Infinity)));
	return history.coverage.some(({ from }) => Date.parse(from) === gap.to) && ends.every((end) => end >= gap.to);
}

/**
 * Returns the parts of an interval that are not covered.
 * @param {Interval} interval
 * @param {Interval[]} covered
 */
function findGaps(interval, covered) {
	const gaps = [];
	let from = interval.from;
	for (const part of covered.toSorted((a, b) => a.from - b.from)) {
		gaps.push({ from, to: Math.min(part.from, interval.to) });
		from = Math.max(from, part.to);
	}
	gaps.push({ from, to: interval.to });
	return gaps.filter((gap) => gap.to - gap.from >= minGap);
}
