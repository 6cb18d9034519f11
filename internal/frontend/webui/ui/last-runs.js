// The table of the last run of each lock.

import { clientLabel } from './client.js';
import { duration, lockLink, missing, timeAgo } from './components.js';
import { h } from './dom.js';
import { holdDetails, renderWork } from './holds.js';
import { renderOutcome } from './outcome.js';
import { loadRecords } from './records.js';
import { isOverdue, sampledRuns, usualInterval } from './schedule.js';
import { table } from './table.js';

/** @typedef {import('./schedule.js').LastRun} LastRun */

// Each interval takes a history query, so their number and total time in ms are limited.
const maxIntervals = 25;
const maxIntervalTime = 3_000;

/**
 * Adds the usual intervals that are missing from a map, in the order of the runs.
 * @param {Map<string, number>} intervals By lock name.
 * @param {LastRun[]} runs
 * @param {AbortSignal} signal
 */
export async function loadIntervals(intervals, runs, signal) {
	const deadline = performance.now() + maxIntervalTime;
	for (const { name } of runs) {
		if (intervals.size >= maxIntervals || performance.now() > deadline) return;
		if (intervals.has(name)) continue;
		const { holds } = await loadRecords(name, { since: '30d', until: '' }, { limit: sampledRuns }, signal);
		intervals.set(name, usualInterval(holds));
	}
}

/**
 * @param {LastRun[]} runs
 * @param {Map<string, number> | undefined} intervals Omit it if a filter may hide later runs.
 * @param {number} asOf Time of the query.
 */
export function renderLastRuns(runs, intervals, asOf) {
	const columns = [
		{ title: 'Lock' },
		{ title: 'Outcome' },
		{ title: 'Ended', numeric: true },
		intervals !== undefined && { title: 'Usual interval', numeric: true, wideOnly: true },
		{ title: 'Work', numeric: true, wideOnly: true },
		{ title: 'Client', wideOnly: true },
	];
	const rows = runs.map((run) => {
		const { name, end, hold, running } = run;
		const interval = intervals?.get(name);
		const client = hold ?? running;
		const outcome = hold ? renderOutcome(hold) : [end > 0 && missing('summarized')];
		return {
			key: name,
			cells: [
				lockLink(name),
				[
					isOverdue(run, interval ?? 0, asOf) && h('span', { class: 'badge warning' }, 'overdue'),
					running && h('span', { class: 'badge neutral' }, end ? 'running, previously' : 'running'),
					' ',
					...outcome,
				],
				end > 0 && timeAgo(end),
				interval ? duration(interval) : missing(interval === 0 ? 'unknown' : 'not checked'),
				hold && renderWork(hold),
				client && clientLabel(client),
			],
			details: client && holdDetails(client),
		};
	});
	return table('Last runs', columns, rows);
}
