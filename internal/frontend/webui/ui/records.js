// Loading and rendering of history records: summaries, failed waits and coverage.

import { getJSON, lockRequest } from './api.js';
import { blockerDetails, failedWait, renderMainBlocker } from './blockers.js';
import { clientLabel, originDetails } from './client.js';
import { duration, lockLink, missing, note, section, timelineLink } from './components.js';
import { h, userText } from './dom.js';
import { formatInterval, formatNumber, formatTime, pluralize } from './format.js';
import { resolvePeriod, toInterval } from './period.js';
import { sortKey, table } from './table.js';

/**
 * @typedef {import('../types').History} History
 * @typedef {import('./period.js').Interval} Interval
 * @typedef {History & { interval: Interval, gaps: Interval[], beforeStart?: Interval }} Records
 *   beforeStart is the part of the interval before the history starts. It is not among the gaps.
 */

// Shorter gaps, in milliseconds, are differences between the clocks of the browser and the nodes.
const minGap = 3_000;
const maxListedPeriods = 5;

/**
 * Loads the history of one lock, or of the locks that match query.prefix if name is empty.
 * @param {string} name
 * @param {import('./period.js').Period} period
 * @param {import('./api.js').Query} query
 * @param {AbortSignal} [signal]
 * @returns {Promise<Records>}
 */
export async function loadRecords(name, period, query, signal) {
	const interval = resolvePeriod(period);
	const [path, target] = name ? lockRequest(name, 'history') : ['history', {}];
	const params = { ...query, ...target, since: period.since, until: period.until || undefined };
	/** @type {History} */
	const history = await getJSON(path, params, signal);
	const gaps = findGaps(interval, history.coverage.map(toInterval));
	const beforeStart = gaps[0]?.from === interval.from && precedesHistory(gaps[0], history) ? gaps.shift() : undefined;
	return { ...history, interval, gaps, beforeStart };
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

/** @param {Interval[]} intervals */
function listIntervals(intervals) {
	const omitted = intervals.length - maxListedPeriods;
	const text = intervals.slice(-maxListedPeriods).map(formatInterval).join(', ');
	return omitted > 0 ? `${text}, and ${formatNumber(omitted)} earlier` : text;
}

/** @param {History} history */
export const hasUnknownWaits = ({ holds, summaries }) =>
	[...holds, ...summaries].some((record) => record.waited_unknown);

/**
 * Returns a sentence about the periods that may lack records, or '' if there are none.
 * @param {Records} records
 * @param {number} [since] Earlier periods are ignored.
 */
export function describeLimits({ gaps }, since = 0) {
	const relevant = gaps.filter(({ to }) => to > since).map(({ from, to }) => ({ from: Math.max(from, since), to }));
	return relevant.length > 0 ? `Records may be missing for ${listIntervals(relevant)}. ` : '';
}

/**
 * Renders the periods that the records cover. They are called complete only if they list every hold
 * and its wait.
 * @param {Records} records
 */
export function renderCoverage(records) {
	const { coverage, beforeStart, silent, outdated, later_gaps: laterGaps } = records;
	const isSummarized = records.summaries.length > 0 || Boolean(records.wait_summaries?.length);
	const claim = isSummarized || hasUnknownWaits(records) ? 'Recorded' : 'Complete';
	return h(
		'p',
		{ id: 'coverage', class: 'note' },
		beforeStart && `The history of this period starts at ${formatTime(new Date(beforeStart.to), true)}. `,
		coverage.length > 0 && `${claim} for ${listIntervals(coverage.map(toInterval))}. `,
		isSummarized && 'Some short holds or failed waits are only counted in summaries. ',
		hasUnknownWaits(records) && 'Some waits are unknown. ',
		describeLimits(records),
		laterGaps && `Holds that ended during ${listIntervals(laterGaps.map(toInterval))} may be missing too. `,
		silent.length > 0 && ['No response from ', userText(silent.join(', ')), '. '],
		outdated && ['No durable history is kept on ', userText(outdated.join(', ')), '.'],
	);
}

/**
 * Renders the sections for failed waits, skips and summaries, each with at most maxRows rows.
 * @param {Pick<History, 'failed_waits' | 'summaries' | 'wait_summaries'>} history
 * @param {boolean} showLock
 * @param {number} maxRows
 * @param {import('./holds.js').BlockerFinder} findBlockers
 */
export function renderOtherRecords(history, showLock, maxRows, findBlockers) {
	const waits = history.failed_waits.toSorted((a, b) => b.ended_ms - a.ended_ms);
	const summaries = [...history.summaries, ...(history.wait_summaries ?? [])];
	summaries.sort((a, b) => Date.parse(b.to) - Date.parse(a.to));
	/** @param {unknown[]} all */
	const limitNote = (all) => all.length > maxRows && note(`Showing the newest ${maxRows} of ${all.length}.`);
	/** @type {(id: string, title: string, listed: History['failed_waits']) => import('./dom.js').Child} */
	const waitSection = (id, title, listed) =>
		listed.length > 0 &&
		section(id, title, renderWaits(title, listed.slice(0, maxRows), showLock, findBlockers), limitNote(listed));
	const failed = waits.filter((wait) => !wait.standby);
	const standbys = waits.filter((wait) => wait.standby);
	return [
		waitSection('failed-waits', 'Failed waits', failed),
		waitSection('standbys', 'Standbys that did not run', standbys),
		summaries.length > 0 &&
			section(
				'summaries',
				'Summaries',
				note('On a busy lock, failed waits and short holds without a failure may only be counted.'),
				renderSummaries(summaries.slice(0, maxRows), showLock),
				limitNote(summaries),
			),
	];
}

/**
 * @param {string} label
 * @param {History['failed_waits']} waits
 * @param {boolean} showLock
 * @param {import('./holds.js').BlockerFinder} findBlockers
 */
function renderWaits(label, waits, showLock, findBlockers) {
	const columns = [
		showLock && { title: 'Lock' },
		{ title: 'Client', wideOnly: showLock },
		{ title: 'Outcome' },
		{ title: 'Started', numeric: true, wideOnly: true },
		{ title: 'Waited', numeric: true },
		{ title: 'Blocked by', wideOnly: true },
	];
	const rows = waits.map((wait) => {
		const blockers = findBlockers(failedWait(wait));
		return {
			// The times vary by a few milliseconds between queries, so they cannot identify a row.
			key: `${wait.session} ${wait.identity} ${wait.name}`,
			cells: [
				lockLink(wait.name),
				clientLabel(wait),
				[userText(wait.outcome), wait.candidate && missing(' on standby')],
				timelineLink(wait.name, wait.began_ms, wait.ended_ms),
				duration(wait.ended_ms - wait.began_ms),
				!wait.candidate && renderMainBlocker(blockers),
			],
			details: [...originDetails(wait), ...(wait.candidate ? [] : blockerDetails(blockers))],
		};
	});
	return table(label, columns, rows);
}

/**
 * @param {(import('../types').HoldSummary | import('../types').WaitSummary)[]} summaries
 * @param {boolean} showLock
 */
function renderSummaries(summaries, showLock) {
	const columns = [
		showLock && { title: 'Lock' },
		{ title: 'Period', wideOnly: showLock },
		{ title: 'Count', numeric: true },
		{ title: 'Total hold', numeric: true, wideOnly: true },
		{ title: 'Longest hold', numeric: true, wideOnly: true },
		{ title: 'Total wait', numeric: true, wideOnly: true },
		{ title: 'Longest wait', numeric: true, wideOnly: true },
	];
	const rows = summaries.map((summary) => {
		const { name, count, waited_ms: waited, longest_ms: longest } = summary;
		const period = toInterval(summary);
		const holds = 'held_ms' in summary ? summary : undefined;
		/** @param {number} ms */
		const renderWait = (ms) => {
			if (!holds?.waited_unknown) return ms ? duration(ms) : missing('none');
			return ms ? ['at least ', duration(ms)] : missing('unknown');
		};
		return {
			key: `${Boolean(holds)} ${Math.round(period.from / 10_000)} ${name}`,
			cells: [
				lockLink(name),
				sortKey(period.from, formatInterval(period)),
				sortKey(count, pluralize(count, holds ? 'hold' : 'failed wait')),
				holds && duration(holds.held_ms),
				holds && duration(longest),
				renderWait(waited),
				renderWait(holds ? holds.longest_wait_ms : longest),
			],
		};
	});
	return table('Summaries', columns, rows);
}
