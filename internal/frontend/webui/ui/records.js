// Loading and rendering of history records: holds, summaries, failed waits and coverage.

import { getJSON, lockRequest, serverNow } from './api.js';
import { clientLabel, describeBreak, detail, originDetails } from './client.js';
import { lockLink, lockURL, note, section, table } from './components.js';
import { h, userText } from './dom.js';
import { formatDuration, formatInterval, formatNumber, formatTime, pluralize } from './format.js';
import { periodAround, resolvePeriod } from './period.js';

/**
 * @typedef {import('../types').History} History
 * @typedef {import('../types').PastHold} PastHold
 * @typedef {import('./period.js').Interval} Interval
 * @typedef {History & { interval: Interval, gaps: Interval[], beforeStart?: Interval }} Records
 *   beforeStart is the part of the interval before the history starts. It is not among the gaps.
 */

// Shorter gaps, in milliseconds, are differences between the clocks of the browser and the nodes.
const minGap = 3_000;
const maxListedPeriods = 5;

/** @type {Record<string, string | undefined>} */
export const endSeverity = { expired: 'critical', broken: 'critical', forgotten: 'critical' };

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

/** @param {{ from: string, to: string }} period */
export const toInterval = ({ from, to }) => ({ from: Date.parse(from), to: Date.parse(to) });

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

/**
 * Renders the periods for which the records are complete.
 * @param {Records} records
 */
export const renderCoverage = ({ coverage, gaps, beforeStart, silent, outdated, later_gaps: laterGaps }) =>
	h(
		'p',
		{ id: 'coverage', class: 'note' },
		beforeStart && `The history of this period starts at ${formatTime(new Date(beforeStart.to), true)}. `,
		coverage.length > 0 && `Complete for ${listIntervals(coverage.map(toInterval))}. `,
		gaps.length > 0 && `Records may be missing for ${listIntervals(gaps)}. `,
		laterGaps && `Holds that ended during ${listIntervals(laterGaps.map(toInterval))} may be missing too. `,
		silent.length > 0 && ['No response from ', userText(silent.join(', ')), '. '],
		outdated && ['Too old to keep a durable history: ', userText(outdated.join(', ')), '.'],
	);

/**
 * Renders a start time that links to the lock's timeline around an interval.
 * @param {string} name
 * @param {number} from
 * @param {number} [to]
 */
const timelineLink = (name, from, to = serverNow()) =>
	h('a', { class: 'time', href: lockURL(name, periodAround({ from, to })) }, formatTime(new Date(from), true));

/** @param {PastHold} hold */
function renderEnd({ how, ended_ms: ended, break: last, first_break: first }) {
	/**
	 * @param {string} label
	 * @param {PastHold['break']} request
	 */
	const renderBreak = (label, request) =>
		request &&
		detail(label, [`requested at ${formatTime(new Date(request.at), true)} `, ...describeBreak(request)]);
	return [
		h('span', { class: `badge ${endSeverity[how ?? ''] ?? 'neutral'}` }, userText(how ?? 'still held')),
		ended !== undefined && ` at ${formatTime(new Date(ended), true)}`,
		how === 'forgotten' && ' or earlier',
		renderBreak('First break', first),
		renderBreak('Break', last),
	];
}

/**
 * Sorts holds by their end, newest first. Active holds come before all others.
 * @param {PastHold[]} holds
 */
export const newestFirst = (holds) =>
	holds.toSorted((a, b) => (b.ended_ms ?? Infinity) - (a.ended_ms ?? Infinity) || b.token - a.token);

/**
 * @param {PastHold[]} holds
 * @param {boolean} showLock
 */
export function renderHolds(holds, showLock) {
	const columns = [
		showLock && { title: 'Lock' },
		{ title: 'Client' },
		{ title: 'Started' },
		{ title: 'Waited', numeric: true },
		{ title: 'Held for', numeric: true },
		{ title: 'End' },
	];
	const rows = holds.map((hold) => ({
		key: `${hold.token} ${hold.name}`,
		cells: [
			lockLink(hold.name),
			[
				clientLabel(hold),
				...originDetails(hold),
				detail(
					hold.lease ? 'Lease token' : 'Token',
					`${hold.token}${hold.mode === 'exclusive' ? '' : `, ${hold.mode}`}`,
				),
			],
			[timelineLink(hold.name, hold.began_ms, hold.ended_ms), hold.began_estimated && ' or earlier'],
			hold.waited_ms ? formatDuration(hold.waited_ms) : '',
			hold.how === 'forgotten' ? 'unknown' : formatDuration((hold.ended_ms ?? serverNow()) - hold.began_ms),
			renderEnd(hold),
		],
	}));
	return table('Holds, newest first', columns, rows, 'stacked');
}

/**
 * Renders the sections for failed waits and for summaries, each with at most maxRows rows.
 * @param {Pick<History, 'failed_waits' | 'summaries' | 'wait_summaries'>} history
 * @param {boolean} showLock
 * @param {number} maxRows
 */
export function renderOtherRecords(history, showLock, maxRows) {
	const waits = history.failed_waits;
	const summaries = [
		...history.summaries.map((s) => ({ ...s, noun: 'hold', total: s.held_ms })),
		...(history.wait_summaries ?? []).map((s) => ({ ...s, noun: 'failed wait', total: s.waited_ms })),
	];
	const lockColumn = showLock && { title: 'Lock' };
	/** @param {unknown[]} all */
	const limitNote = (all) => all.length > maxRows && note(`Showing the newest ${maxRows} of ${all.length}.`);
	const waitColumns = [
		lockColumn,
		{ title: 'Client' },
		{ title: 'Started' },
		{ title: 'Waited', numeric: true },
		{ title: 'Outcome' },
	];
	const waitRows = waits
		.toSorted((a, b) => b.ended_ms - a.ended_ms)
		.slice(0, maxRows)
		.map((wait, i) => ({
			key: String(i),
			cells: [
				lockLink(wait.name),
				[clientLabel(wait), ...originDetails(wait)],
				timelineLink(wait.name, wait.began_ms, wait.ended_ms),
				formatDuration(wait.ended_ms - wait.began_ms),
				userText(wait.outcome),
			],
		}));
	const summaryColumns = [
		lockColumn,
		{ title: 'Period' },
		{ title: 'Count', numeric: true },
		{ title: 'Total time', numeric: true },
		{ title: 'Longest', numeric: true },
	];
	const summaryRows = summaries
		.toSorted((a, b) => Date.parse(b.to) - Date.parse(a.to))
		.slice(0, maxRows)
		.map((summary, i) => ({
			key: String(i),
			cells: [
				lockLink(summary.name),
				formatInterval(toInterval(summary)),
				pluralize(summary.count, summary.noun),
				formatDuration(summary.total),
				formatDuration(summary.longest_ms),
			],
		}));
	return [
		waits.length > 0 &&
			section(
				'failed-waits',
				'Failed waits',
				table('Failed waits', waitColumns, waitRows, 'stacked'),
				limitNote(waits),
			),
		summaries.length > 0 &&
			section(
				'summaries',
				'Summaries',
				note('On a busy lock, failed waits and short, normally released holds may only be counted.'),
				table('Summaries', summaryColumns, summaryRows, 'stacked'),
				limitNote(summaries),
			),
	];
}
