// Converts the holds and waits of a lock to the bars of its timeline, and groups them by client.

import { serverNow } from './api.js';
import { blockerFinder, failedWait, waitBefore } from './blockers.js';
import { hasDefaultIdentity } from './client.js';
import { formatDuration, pluralize } from './format.js';
import { describeLoss, describeResult, isLoss, isStoppedLeader, workEnd } from './outcome.js';
import { toInterval } from './period.js';

/**
 * @typedef {import('../types').PastHold} PastHold
 * @typedef {import('./blockers.js').Wait} Wait
 * @typedef {import('../types').ClientInfo & import('../types').Origin} Client
 * @typedef {import('./period.js').Interval & { kind: keyof typeof legend, label: string }} Bar
 * @typedef {import('./period.js').Interval & { client?: Client, bars: Bar[] }} Run The consecutive
 *   bars of one request. A summary has no client.
 * @typedef {{ label: string, remark?: string, rows: Run[][] }} Lane
 */

/** The kinds of bars. The keys are also class names. */
export const legend = {
	hold: 'held',
	succeeded: 'succeeded',
	failed: 'failed',
	interrupted: 'interrupted or lost',
	retained: 'minimum hold',
	summary: 'summarized holds',
	wait: 'wait',
	standby: 'standby',
	abandoned: 'failed wait',
	gap: 'records may be missing',
	unrecorded: 'before the history starts',
};

const maxLanes = 10; // the clients with the least time share the last lane
const maxRowsPerLane = 4; // further concurrent runs overlap in the last row
const maxSkew = 5; // runs that overlap by fewer milliseconds are consecutive

/**
 * @param {import('./load-records.js').Records} records
 * @param {import('../types').Lock} lock Supplies the current holders and waiters.
 * @returns {Run[]}
 */
export function collectRuns(records, lock) {
	const now = serverNow();
	const holds = withCurrentHolds(records.holds, lock, now);
	const findBlockers = blockerFinder({ holds, summaries: records.summaries });
	/** @type {(client: Client, wait: Wait, kind: Bar['kind'], text: string) => Bar} */
	const waitBar = (client, wait, kind, text) => {
		const { from, to } = wait;
		if (client.candidate) return { from, to, kind: 'standby', label: 'on standby' };
		if (kind === 'standby') return { from, to, kind, label: text };
		const blocker = findBlockers(wait).main;
		return { from, to, kind, label: blocker ? `${text}, blocked by ${blocker.identity}` : text };
	};
	/** @type {(client: Client | undefined, ...bars: Bar[]) => Run} */
	const run = (client, ...bars) => ({ client, bars, from: bars[0].from, to: bars[bars.length - 1].to });
	return [
		...holds.map((hold) => {
			const wait = hold.waited_ms > 0 ? [waitBar(hold, waitBefore(hold), 'wait', 'waited')] : [];
			return run(hold, ...wait, ...holdBars(hold, now));
		}),
		...records.failed_waits.map((wait) => {
			const kind = wait.standby ? 'standby' : 'abandoned';
			return run(wait, waitBar(wait, failedWait(wait), kind, wait.outcome));
		}),
		...lock.waiters.map((waiter) => {
			const wait = { name: lock.name, mode: waiter.mode, from: now - waiter.waited_ms, to: now };
			return run(waiter, waitBar(waiter, wait, waiter.standby ? 'standby' : 'wait', 'still waiting'));
		}),
		...records.summaries.map((summary) => {
			const waited = summary.waited_ms ? `, waited ${formatDuration(summary.waited_ms)} in total` : '';
			const label = pluralize(summary.count, 'short hold') + (summary.waited_unknown ? '' : waited);
			return run(undefined, { ...toInterval(summary), kind: 'summary', label });
		}),
		...(records.wait_summaries ?? []).map((summary) => {
			const label = pluralize(summary.count, 'failed wait');
			return run(undefined, { ...toInterval(summary), kind: 'abandoned', label });
		}),
	];
}

/**
 * Replaces the active holds of a history, which may be out of date, with the holders of the lock.
 * @param {PastHold[]} holds
 * @param {import('../types').Lock} lock
 * @param {number} now
 * @returns {PastHold[]}
 */
function withCurrentHolds(holds, lock, now) {
	const recorded = new Map(holds.map((hold) => [hold.token, hold]));
	const current = lock.holders
		.filter((holder) => !holder.ended && recorded.get(holder.token)?.ended_ms === undefined)
		.map((holder) => ({
			...holder,
			name: lock.name,
			began_ms: recorded.get(holder.token)?.began_ms ?? now - holder.held_ms,
			waited_ms: recorded.get(holder.token)?.waited_ms ?? 0,
			retained: Boolean(holder.retained),
			lease: undefined,
			break: undefined,
		}));
	return [...holds.filter((hold) => hold.ended_ms !== undefined), ...current];
}

/**
 * Returns the bar of the work, followed by that of the minimum hold if there is one.
 * @param {PastHold} hold
 * @param {number} now
 * @returns {Bar[]}
 */
function holdBars(hold, now) {
	const end = hold.ended_ms ?? now;
	const stopped = Math.min(workEnd(hold), end);
	const state = hold.how ?? (hold.retained ? 'finished' : 'still held');
	const label = [describeResult(hold), describeLoss(hold)].filter(Boolean).join(', ') || state;
	const work = { from: hold.began_ms, to: stopped, kind: workKind(hold), label };
	if (!hold.retained || stopped === end) return [work];
	return [work, { from: stopped, to: end, kind: 'retained', label: legend.retained }];
}

/**
 * @param {PastHold} hold
 * @returns {Bar['kind']}
 */
function workKind(hold) {
	if (hold.outcome === 'succeeded' || hold.outcome === 'failed') return hold.outcome;
	const isInterrupted = hold.outcome === 'interrupted' || isLoss(hold.how);
	return isInterrupted && !isStoppedLeader(hold) ? 'interrupted' : 'hold';
}

/**
 * Returns one lane for each client, in the order of their first runs. Each run of a command has
 * its own default identity, so processes with one run share a lane per host and program. All
 * processes do so if the lanes do not fit.
 * @param {Run[]} runs
 * @returns {Lane[]}
 */
export function assignLanes(runs) {
	const sorted = runs.toSorted((a, b) => a.from - b.from);
	const listed = sorted.filter((run) => run.client);
	let lanes = groupByClient(listed, false);
	if (lanes.length > maxLanes) lanes = groupByClient(listed, true);
	if (lanes.length > maxLanes) {
		/** @param {{ runs: Run[] }} lane */
		const totalTime = (lane) => lane.runs.reduce((sum, run) => sum + run.to - run.from, 0);
		const minor = lanes.toSorted((a, b) => totalTime(b) - totalTime(a)).slice(maxLanes - 1);
		const merged = minor.flatMap((lane) => lane.runs).sort((a, b) => a.from - b.from);
		lanes = lanes.filter((lane) => !minor.includes(lane));
		lanes.push({ label: pluralize(minor.length, 'other client'), runs: merged });
	}
	const summaries = sorted.filter((run) => !run.client);
	if (summaries.length > 0) lanes.push({ label: 'Summarized', runs: summaries });
	return lanes.map(({ runs: laneRuns, ...lane }) => ({ ...lane, rows: assignRows(laneRuns) }));
}

/**
 * @param {Run[]} runs Each must have a client.
 * @param {boolean} ignoresPID
 * @returns {{ label: string, remark?: string, runs: Run[] }[]}
 */
function groupByClient(runs, ignoresPID) {
	const byIdentity = Map.groupBy(runs, (run) => run.client?.identity);
	/** @param {Run} run */
	const nameOf = (run) => {
		const client = /** @type {Client} */ (run.client);
		if (!hasDefaultIdentity(client)) return { label: client.identity || 'unnamed client' };
		const sharesLane = ignoresPID || byIdentity.get(client.identity)?.length === 1;
		return { label: sharesLane ? `${client.host}:*` : client.identity, remark: client.program };
	};
	const groups = Map.groupBy(runs, (run) => JSON.stringify(nameOf(run)));
	return [...groups.values()].map((group) => ({ ...nameOf(group[0]), runs: group }));
}

/**
 * Places each run in the first row in which it overlaps no other run.
 * @param {Run[]} runs Ordered by their start.
 */
function assignRows(runs) {
	/** @type {Run[][]} */
	const rows = [];
	for (const run of runs) {
		const free = rows.findIndex((row) => row[row.length - 1].to <= run.from + maxSkew);
		const index = free < 0 ? Math.min(rows.length, maxRowsPerLane - 1) : free;
		rows[index] ??= [];
		rows[index].push(run);
	}
	return rows;
}
