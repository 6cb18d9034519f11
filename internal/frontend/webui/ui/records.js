// Rendering of history records: summaries, failed waits and coverage.

import { blockerDetails, failedWait, renderMainBlocker } from './blockers.js';
import { clientLabel, originDetails } from './client.js';
import { duration, lockLink, missing, note, section, timelineLink } from './components.js';
import { h, userText } from './dom.js';
import { formatInterval, formatNumber, formatTime, pluralize } from './format.js';
import { toInterval } from './period.js';
import { sortKey, table } from './table.js';

/**
 * @typedef {import('../types').History} History
 * @typedef {import('./period.js').Interval} Interval
 * @typedef {import('./load-records.js').Records} Records
 */

const maxListedPeriods = 5;

export const onlySummarized = 'The holds of this period are only counted in the summaries below.';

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
 * Describes the periods and the nodes whose records may be missing.
 * @param {Records} records
 * @returns {import('./dom.js').Child[]}
 */
export const describeLimits = ({ beforeStart, gaps, silent, outdated }) => [
	beforeStart && `The history of this period starts at ${formatTime(new Date(beforeStart.to), true)}. `,
	gaps.length > 0 && `Records may be missing for ${listIntervals(gaps)}. `,
	silent.length > 0 && h('span', { class: 'error' }, 'No response from ', userText(silent.join(', ')), '. '),
	outdated && h('span', {}, 'No durable history is kept on ', userText(outdated.join(', ')), '. '),
];

/** @param {Records} records */
export const describeAge = ({ loadedAt }) => `as of ${formatTime(loadedAt, true)}`;

/**
 * Renders the periods that the records cover. They are called complete only if they list every hold
 * and its wait.
 * @param {Records} records
 */
export function renderCoverage(records) {
	const { coverage, later_gaps: laterGaps } = records;
	const isSummarized = records.summaries.length > 0 || Boolean(records.wait_summaries?.length);
	const claim = isSummarized || hasUnknownWaits(records) ? 'Recorded' : 'Complete';
	return h(
		'p',
		{ id: 'coverage', class: 'note' },
		coverage.length > 0 && `${claim} for ${listIntervals(coverage.map(toInterval))}. `,
		isSummarized && 'Some short holds or failed waits are only counted in summaries. ',
		hasUnknownWaits(records) && 'Some waits are unknown. ',
		describeLimits(records),
		laterGaps && `Holds that ended during ${listIntervals(laterGaps.map(toInterval))} may be missing too.`,
	);
}

/**
 * Renders the sections for failed waits, skips and summaries.
 * @param {Pick<History, 'failed_waits' | 'summaries' | 'wait_summaries'>} history
 * @param {boolean} showLock
 * @param {import('./holds.js').BlockerFinder} findBlockers
 * @param {{ maxRows: number, href: string }} [limit] Size of each section, and the URL of the rest.
 */
export function renderOtherRecords(history, showLock, findBlockers, limit) {
	const { maxRows = Infinity, href } = limit ?? {};
	const waits = history.failed_waits.toSorted((a, b) => b.ended_ms - a.ended_ms);
	const summaries = [...history.summaries, ...(history.wait_summaries ?? [])];
	summaries.sort((a, b) => Date.parse(b.to) - Date.parse(a.to));
	/** @param {unknown[]} all */
	const limitNote = (all) =>
		all.length > maxRows && note(`Showing the newest ${maxRows}. `, h('a', { href }, 'View all'));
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
