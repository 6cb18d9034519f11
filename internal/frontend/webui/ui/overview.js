// The overview: cluster health, jobs and holders that need attention, and recent activity.

import { getJSON } from './api.js';
import { findProblems, renderProblems } from './attention.js';
import { backgroundLoader } from './background.js';
import { renderCharts } from './chart.js';
import { clientLabel } from './client.js';
import { renderHealth, renderNodes } from './cluster.js';
import { duration, emptyState, historyURL, lockLink, note, renderOrError, section, waiterCount } from './components.js';
import { h } from './dom.js';
import { formatDuration, formatNumber, pluralize } from './format.js';
import { newestFirst, renderHolds } from './holds.js';
import { failingJobsLoader, renderFailingJobs } from './jobs.js';
import { loadRecords } from './records.js';
import { sortKey, table } from './table.js';
import { renderLongestWaits } from './waits.js';

/** @typedef {import('../types').Top} Top */

const lostHoldsPeriod = { since: '1h', until: '' };
const lostHoldsQuery = { ended: 'expired,broken', limit: 5 };
// A history query reads the disk of every node, so its result is kept for this many milliseconds.
const historyMaxAge = 60_000;
const waitsPeriod = { since: '24h', until: '' };
// The query for the longest waits visits every current hold, and returns only this many records.
// With more locks, it is expensive and covers little of the period.
const maxLocksForWaits = 1000;

/** @returns {import('./refresh.js').View} */
export function overviewView() {
	const loadTop = backgroundLoader((signal) => getJSON('top', { limit: 10 }, signal), 0);
	const loadLostHolds = backgroundLoader(
		(signal) => loadRecords('', lostHoldsPeriod, lostHoldsQuery, signal),
		historyMaxAge,
	);
	const loadWaits = backgroundLoader((signal) => loadRecords('', waitsPeriod, {}, signal), historyMaxAge);
	const loadFailingJobs = failingJobsLoader();
	return {
		title: 'Overview',
		async load(signal, viewSignal) {
			const cluster = getJSON('cluster', {}, signal);
			/** @type {Promise<Top | undefined>} */
			const top = loadTop(viewSignal);
			const problems = findProblems(top, signal);
			const jobs = loadFailingJobs(signal);
			const waits = cluster
				.then(({ status }) => (status.locks > maxLocksForWaits ? undefined : loadWaits(viewSignal)))
				.catch(() => undefined); // the section of the lost holds reports an error of the history
			// The sections of the holders and of the jobs report their errors.
			const summary = Promise.all([cluster, problems.catch(() => undefined), jobs.catch(() => undefined)]);
			const sections = await Promise.all([
				renderOrError(summary, (results) => renderSummary(...results)),
				renderOrError(problems, renderProblems, true),
				renderOrError(jobs, renderFailingJobs, true),
				waits.then((records) => records && renderLongestWaits(records)),
				renderOrError(loadLostHolds(viewSignal), (records) => records && renderLostHolds(records), true),
				renderOrError(getJSON('timeline', {}, signal), (timeline) => renderCharts(timeline, false)),
				renderOrError(top, (result) => result && renderContention(result), true),
				renderOrError(cluster, renderNodes),
			]);
			return sections.flat();
		},
	};
}

/**
 * @param {import('../types').Cluster} cluster
 * @param {Awaited<ReturnType<typeof findProblems>> | undefined} holders
 * @param {import('../types').JobTable | undefined} jobs
 */
function renderSummary(cluster, holders, jobs) {
	const holderCount = new Set(holders?.problems.map((problem) => problem.holder)).size;
	const jobCount = jobs?.total_failing ?? 0;
	const subjects = [
		holderCount && `${holders?.isPartial ? 'at least ' : ''}${pluralize(holderCount, 'holder')}`,
		jobCount && pluralize(jobCount, 'job'),
	].filter(Boolean);
	const verb = holderCount + jobCount === 1 ? 'needs' : 'need';
	const standbys = [...(holders?.standbys.values() ?? [])].reduce((sum, count) => sum + count, 0);
	return renderHealth(cluster, subjects.length > 0 ? `${subjects.join(' and ')} ${verb} attention` : '', standbys);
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
	return section(
		'contended',
		['Most contended locks ', h('small', {}, `in the last ${period}`)],
		rows.length === 0
			? emptyState('No requests have had to wait. ', h('a', { href: '#/locks' }, 'View all locks'))
			: table('Most contended locks', columns, rows),
	);
}
