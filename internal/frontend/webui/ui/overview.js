// The overview: cluster health, whatever needs attention, and recent activity.

import { fetchJSON } from './api.js';
import { findProblems, loadTop, maxContendedLocks, renderProblems } from './attention.js';
import { loadCharts, noStatistics } from './chart.js';
import { clientLabel } from './client.js';
import { renderHealth, renderNodes } from './cluster.js';
import {
	duration,
	emptyList,
	emptyState,
	historyURL,
	loadSection,
	lockLink,
	note,
	section,
	waiterCount,
} from './components.js';
import { h } from './dom.js';
import { formatDuration, formatList, formatNumber, pluralize } from './format.js';
import { newestFirst, renderHolds } from './holds.js';
import { failingJobsLoader, renderFailingJobs } from './jobs.js';
import { loadRecords, recordsLoader } from './load-records.js';
import { loadPools, poolNeedsAttention, renderPools } from './pools.js';
import { describeAge, describeLimits } from './records.js';
import { sortKey, table } from './table.js';
import { renderLongestWaits } from './waits.js';

/** @typedef {import('../types').Top} Top */

const lostHoldsPeriod = { since: '1h', until: '' };
const lostHoldsQuery = { ended: 'expired,broken', limit: 100 };
const waitsPeriod = { since: '24h', until: '' };
// The query for the longest waits visits every current hold, and returns only this many records.
// With more locks, it is expensive and covers little of the period.
const maxLocksForWaits = 1000;
const visibleRows = 10;

/**
 * @param {string} title
 * @param {string} remark
 */
const heading = (title, remark) => [`${title} `, h('small', {}, remark)];

/** @returns {import('./refresh.js').View} */
export function overviewView() {
	const loadLostHolds = recordsLoader((signal) => loadRecords('', lostHoldsPeriod, lostHoldsQuery, signal));
	const loadWaits = recordsLoader((signal) => loadRecords('', waitsPeriod, {}, signal));
	const loadFailingJobs = failingJobsLoader();
	/** @type {(cluster: import('../types').Cluster, connectionSignal: AbortSignal) => Promise<Element> | Element} */
	const loadWaitsSection = ({ status }, connectionSignal) => {
		const title = heading('Longest completed waits', 'per lock, in the last 24 hours');
		if (status.locks <= maxLocksForWaits) {
			return loadSection('longest-waits', title, loadWaits(connectionSignal), renderLongestWaits);
		}
		const reason = `Not computed for more than ${formatNumber(maxLocksForWaits)} locks. `;
		const link = h('a', { href: historyURL({}) }, 'Find waits in the history');
		return section('longest-waits', title, emptyState(reason, link));
	};
	return {
		title: 'Overview',
		prefix: '',
		async load(signal, connectionSignal) {
			/** @type {Promise<import('../types').Cluster>} */
			const cluster = fetchJSON('cluster', {}, { signal });
			const top = loadTop(signal);
			const problems = findProblems(top, signal);
			const jobs = loadFailingJobs(signal);
			const pools = loadPools(signal).then((all) => all.filter(poolNeedsAttention));
			// The sections report the errors of their own requests.
			const holders = problems.catch(() => undefined);
			const jobTable = jobs.catch(() => undefined);
			const troubledPools = pools.catch(() => undefined);
			const poolSection = loadSection('pools', 'Pools that need attention', pools, (list) =>
				renderPools(list, visibleRows),
			);
			const lostTitle = heading('Expired or broken holds', 'in the last hour');
			const sections = await Promise.all([
				Promise.all([cluster, holders, jobTable, troubledPools]).then((results) => renderSummary(...results)),
				loadSection('attention', 'Holders that need attention', problems, renderProblems),
				loadSection('jobs', 'Jobs that need attention', jobs, renderFailingJobs),
				Promise.all([troubledPools, poolSection]).then(([list, element]) => list?.length !== 0 && element),
				cluster.then((result) => loadWaitsSection(result, connectionSignal)),
				loadSection('lost', lostTitle, loadLostHolds(connectionSignal), renderLostHolds),
				loadCharts('', signal),
				loadSection('contended', 'Most contended locks', top, renderContention),
				cluster.then(renderNodes),
			]);
			return sections.flat();
		},
	};
}

/**
 * @param {import('../types').Cluster} cluster
 * @param {Awaited<ReturnType<typeof findProblems>> | undefined} holders
 * @param {import('../types').JobTable | undefined} jobs
 * @param {unknown[] | undefined} pools
 */
function renderSummary(cluster, holders, jobs, pools) {
	const holderCount = new Set(holders?.problems.map((problem) => problem.holder)).size;
	const jobCount = jobs?.total_failing ?? 0;
	const poolCount = pools?.length ?? 0;
	const subjects = [
		holderCount ? `${holders?.isPartial ? 'at least ' : ''}${pluralize(holderCount, 'holder')}` : '',
		jobCount ? pluralize(jobCount, 'job') : '',
		poolCount ? pluralize(poolCount, 'pool') : '',
	].filter(Boolean);
	const verb = holderCount + jobCount + poolCount === 1 ? 'needs' : 'need';
	const standbys = [...(holders?.standbys.values() ?? [])].reduce((sum, count) => sum + count, 0);
	return renderHealth(cluster, subjects.length > 0 ? `${formatList(subjects)} ${verb} attention` : '', standbys);
}

/** @param {import('./load-records.js').Records} records */
const renderLostHolds = (records) => [
	records.holds.length > 0
		? renderHolds(newestFirst(records.holds), true, undefined, visibleRows)
		: emptyList('expired or broken holds', '', 'None recorded.'),
	note(
		`Data ${describeAge(records)}. `,
		records.truncated && `Only the newest ${records.holds.length} are listed. `,
		describeLimits(records),
		h('a', { href: historyURL({ ended: lostHoldsQuery.ended }) }, 'View the last 24 hours'),
	),
];

/** @param {Top} top */
function renderContention(top) {
	if (top.window_ms === 0) return noStatistics();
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
			duration(lock.waited_ms),
			waiterCount(lock.waiting),
			duration(lock.longest_ms),
			sortKey(lock.granted, formatNumber(lock.granted)),
			lock.held
				? [
						clientLabel(lock),
						` for ${formatDuration(lock.held_ms)}`,
						lock.held > 1 && `, and ${formatNumber(lock.held - 1)} more`,
					]
				: '–',
		],
	}));
	if (rows.length === 0) return emptyState(`No requests have had to wait in the last ${period}.`);
	const limit = rows.length === maxContendedLocks && ` Only the first ${maxContendedLocks} locks are listed.`;
	return [table('Most contended locks', columns, rows, visibleRows), note(`Data of the last ${period}.`, limit)];
}
