// The overview: cluster health, holders that need attention, and recent activity.

import { getJSON } from './api.js';
import { findProblems, renderProblems, summarizeProblems } from './attention.js';
import { backgroundLoader } from './background.js';
import { renderCharts } from './chart.js';
import { clientLabel } from './client.js';
import { renderHealth, renderNodes } from './cluster.js';
import { emptyState, historyURL, lockLink, note, renderOrError, section, table, waiterCount } from './components.js';
import { h } from './dom.js';
import { elapsedTime, formatDuration, formatNumber } from './format.js';
import { loadRecords, newestFirst, renderHolds } from './records.js';

/** @typedef {import('../types').Top} Top */

const lostHoldsPeriod = { since: '1h', until: '' };
const lostHoldsQuery = { ended: 'expired,broken', limit: 5 };
// A history query reads the disk of every node, so its result is kept for this many milliseconds.
const lostHoldsMaxAge = 60_000;

/** @returns {import('./refresh.js').View} */
export function overviewView() {
	const loadTop = backgroundLoader((signal) => getJSON('top', { limit: 10 }, signal), 0);
	const loadLostHolds = backgroundLoader(
		(signal) => loadRecords('', lostHoldsPeriod, lostHoldsQuery, signal),
		lostHoldsMaxAge,
	);
	return {
		title: 'Overview',
		async load(signal, viewSignal) {
			const cluster = getJSON('cluster', {}, signal);
			/** @type {Promise<Top | undefined>} */
			const top = loadTop(viewSignal);
			const contended = top.then(
				(result) => result?.locks.filter((lock) => lock.waiting).map((lock) => lock.name) ?? [],
				() => [], // the contention section reports the error
			);
			const problems = findProblems(contended, signal);
			const summary = problems.then(summarizeProblems, () => ''); // the attention section reports the error
			const sections = await Promise.all([
				renderOrError(Promise.all([cluster, summary]), (results) => renderHealth(...results)),
				renderOrError(problems, renderProblems, true),
				renderOrError(loadLostHolds(viewSignal), (records) => records && renderLostHolds(records), true),
				renderOrError(getJSON('timeline', {}, signal), (timeline) => renderCharts(timeline, false)),
				renderOrError(top, (result) => result && renderContention(result), true),
				renderOrError(cluster, renderNodes),
			]);
			return sections.flat();
		},
	};
}

/** @param {import('./records.js').Records} records */
const renderLostHolds = ({ holds }) =>
	section(
		'lost',
		['Expired or broken holds ', h('small', {}, 'in the last hour')],
		holds.length > 0 && renderHolds(newestFirst(holds), true),
		note(
			holds.length === 0 && 'None recorded. ',
			h('a', { href: historyURL({ ended: lostHoldsQuery.ended }) }, 'View the last 24 hours'),
		),
	);

/** @param {Top} top */
function renderContention(top) {
	const period = formatDuration(Math.ceil(top.window_ms / 60_000) * 60_000);
	const columns = [
		{ title: 'Lock' },
		{ title: 'Total wait', numeric: true },
		{ title: 'Waiting now', numeric: true },
		{ title: 'Longest wait', numeric: true, wideOnly: true },
		{ title: 'Grants', numeric: true, wideOnly: true },
		{ title: 'Held by', wideOnly: true },
	];
	const rows = top.locks.map((lock) => ({
		key: lock.name,
		cells: [
			lockLink(lock.name),
			formatDuration(lock.waited_ms),
			waiterCount(lock.waiting) || '–',
			formatDuration(lock.longest_ms),
			formatNumber(lock.granted),
			lock.held
				? [
						clientLabel(lock),
						' for ',
						elapsedTime(lock.held_ms),
						lock.held > 1 && `, and ${formatNumber(lock.held - 1)} more`,
					]
				: '–',
		],
	}));
	return section(
		'contended',
		['Most contended locks ', h('small', {}, `in the last ${period}`)],
		rows.length === 0
			? emptyState('No requests have had to wait. ', h('a', { href: '#/locks' }, 'View all locks'))
			: table('Most contended locks', columns, rows),
	);
}
