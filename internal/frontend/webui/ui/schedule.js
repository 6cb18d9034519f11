// Infers the schedule of a job from its history, because the cluster does not store schedules.

import { isRunning, workEnd } from './outcome.js';

/**
 * @typedef {import('../types').PastHold} PastHold
 * @typedef {object} LastRun
 * @property {string} name
 * @property {number} end Time at which the last run ended, or 0 if none has.
 * @property {PastHold} [hold] The last run, unless it was summarized.
 * @property {PastHold} [running]
 */

/** Number of runs from which the interval of a job is inferred. */
export const sampledRuns = 9;
const minRuns = 3;
// Runs are regular if at least minRegularShare of their gaps are within tolerance of the median.
const tolerance = 1 / 3;
const minRegularShare = 3 / 4;
// Shorter intervals, in milliseconds, are those of a busy lock rather than of a schedule.
const minInterval = 2_000;
// A job is overdue after this many intervals without a run.
const overdueIntervals = 2;

/**
 * Returns the usual time between the starts of a lock's runs, in milliseconds. It returns 0 if the
 * runs are irregular, or if they are not those of a job, which reports an outcome.
 * @param {PastHold[]} holds
 */
export function usualInterval(holds) {
	const starts = holds
		.filter((hold) => hold.outcome && !hold.candidate)
		.map((hold) => hold.began_ms - hold.waited_ms)
		.sort((a, b) => a - b)
		.slice(-sampledRuns);
	if (starts.length < minRuns) return 0;
	const gaps = starts.slice(1).map((start, i) => start - starts[i]);
	const median = gaps.toSorted((a, b) => a - b)[gaps.length >> 1];
	const regular = gaps.filter((gap) => Math.abs(gap - median) <= tolerance * median);
	if (median < minInterval || regular.length < minRegularShare * gaps.length) return 0;
	return Math.round(median / 1000) * 1000;
}

/**
 * Returns the last run of each lock in the records.
 * @param {import('../types').History} records
 */
export function lastRuns({ holds, summaries }) {
	/** @type {Map<string, LastRun>} */
	const runs = new Map();
	/** @type {(name: string, end: number, hold?: PastHold) => LastRun} */
	const add = (name, end, hold) => {
		const run = runs.get(name) ?? { name, end: 0 };
		runs.set(name, end > run.end ? Object.assign(run, { end, hold }) : run);
		return run;
	};
	for (const hold of holds) {
		if (isRunning(hold)) add(hold.name, 0).running = hold;
		else add(hold.name, workEnd(hold), hold);
	}
	for (const summary of summaries) add(summary.name, Date.parse(summary.to));
	return [...runs.values()];
}

/**
 * @param {LastRun} run
 * @param {number} interval See usualInterval.
 * @param {number} asOf Time of the query that returned the run.
 */
export const isOverdue = (run, interval, asOf) =>
	interval > 0 && !run.running && asOf - (run.hold?.free_at_ms ?? run.end) > overdueIntervals * interval;
