// The views of the job table. The node computes the status of each job.

import { clientLabel, detail, originDetails } from './client.js';
import {
	duration,
	emptyList,
	emptyState,
	historyURL,
	lockLink,
	missing,
	note,
	section,
	timeAgo,
	viewURL,
} from './components.js';
import { readState } from './connection.js';
import { filterBar, filterForm, paginateAfter } from './controls.js';
import { h, userText } from './dom.js';
import { formatDuration, formatNumber, formatTime, pluralize } from './format.js';
import { describeResult } from './outcome.js';
import { table } from './table.js';

/**
 * @typedef {import('../types').Job} Job
 * @typedef {import('../types').JobTable} JobTable
 */

const maxOverviewRows = 10;
const pageSize = 200;
const reusePerJob = 0.3; // milliseconds

/** @type {Record<string, string | undefined>} */
const severities = {
	succeeded: 'healthy',
	running: 'healthy',
	overdue: 'warning',
	interrupted: 'interrupted',
	missed: 'critical',
	failed: 'critical',
	hung: 'critical',
};

/**
 * @param {import('./api.js').Query} query
 * @param {AbortSignal} signal
 * @returns {Promise<JobTable>}
 */
export const loadJobs = (query, signal) => readState('jobs', query, signal);

/**
 * Returns a function that loads the failing jobs. The node evaluates every job for this query, so
 * the result for a large table is reused for some time.
 * @param {import('./api.js').Query} query
 */
export function failingJobsLoader(query = { limit: maxOverviewRows }) {
	/** @type {JobTable | undefined} */
	let page;
	let expiry = 0;
	return async (/** @type {AbortSignal} */ signal) => {
		if (!page || performance.now() >= expiry) {
			page = await loadJobs({ ...query, failing: 'true' }, signal);
			expiry = performance.now() + page.total * reusePerJob;
		}
		return page;
	};
}

/**
 * @param {URLSearchParams} params
 * @returns {import('./refresh.js').View}
 */
export function jobsView(params) {
	const failing = params.get('failing') === 'true' ? 'true' : '';
	const filter = params.get('filter') ?? '';
	const after = params.get('after') ?? '';
	/** @param {Record<string, string>} changes */
	const urlWith = (changes) => viewURL('/jobs', { failing, filter, ...changes });
	const query = { search: filter || undefined, failing: failing || undefined, limit: pageSize };
	const loadFailing = failingJobsLoader({ ...query, limit: maxOverviewRows });
	const fields = [{ id: 'filter-text', label: 'Name or host contains', value: filter }];
	/** @param {JobTable} page */
	const renderFilters = ({ total, total_failing: totalFailing }) => {
		/** @type {[string, string][]} */
		const choices = [
			['', `All (${formatNumber(total)})`],
			['true', `Need attention (${formatNumber(totalFailing)})`],
		];
		return [
			filterForm(fields, ([text]) => urlWith({ filter: text })),
			filterBar('Show', choices, failing, (value) => urlWith({ failing: value })),
		];
	};
	/** @param {JobTable} page */
	const renderList = (page) => {
		if (page.jobs.length > 0) return renderJobs(page.jobs.toSorted((a, b) => +b.failing - +a.failing));
		if (after) return emptyState('No further jobs.');
		return filter && page.total === 0 ? emptyList('matching jobs', '', 'No jobs match.') : renderEmpty(page);
	};
	return {
		title: 'Jobs',
		prefix: '',
		updatesInPlace: !after,
		async load(signal) {
			const page = await loadJobs({ ...query, after: after || undefined }, signal);
			const list = paginateAfter(renderList(page), after, page.next, (cursor) => urlWith({ after: cursor }));
			// The pages are in the order of names, so the first one could hide every failing job.
			const listedFailing = page.jobs.filter((job) => job.failing).length;
			const hidesFailing = !failing && !after && page.total_failing > listedFailing;
			const summary = hidesFailing && renderFirstFailing(await loadFailing(signal), urlWith({ failing: 'true' }));
			return [
				h('h1', { tabindex: -1 }, 'Jobs'),
				page.full && renderFullWarning(),
				...(page.total > 0 || filter ? renderFilters(page) : []),
				...(summary ? [section('failing', 'Need attention', summary), section('all', 'All jobs', list)] : list),
				page.total > 0 && note('To retire a job, run ', h('code', {}, 'lockd jobs forget NAME'), '.'),
			];
		},
	};
}

/**
 * Renders the content of the overview's section.
 * @param {JobTable} page The first failing jobs.
 */
export const renderFailingJobs = (page) => [
	page.full && renderFullWarning(),
	...renderFirstFailing(page, viewURL('/jobs', { failing: 'true' })),
	note(
		'View ',
		h('a', { href: '#/jobs' }, 'all jobs'),
		' or the ',
		h('a', { href: historyURL({ outcome: 'failed,interrupted' }) }, 'failures of all locks'),
		'.',
	),
];

/**
 * @param {JobTable} page
 * @param {string} href The URL of all failing jobs.
 */
const renderFirstFailing = (page, href) => [
	page.jobs.length > 0 ? renderJobs(page.jobs, 'Jobs that need attention') : renderEmpty(page),
	page.next &&
		note(`Showing ${page.jobs.length} of ${formatNumber(page.total_failing)}. `, h('a', { href }, 'View all')),
];

/** @param {JobTable} page */
function renderEmpty({ total }) {
	if (total > 0) return emptyList('failing jobs', '', `None of ${pluralize(total, 'job')}.`);
	const example = h('code', {}, "lockd lock NAME --every '@daily UTC' -- COMMAND");
	return emptyList('jobs', '', 'No jobs are monitored. Try: ', example);
}

function renderFullWarning() {
	const remedy = 'Remove retired jobs with lockd jobs forget NAME, and keep other locks out of --job-prefixes.';
	const message = 'The job table is full, so new jobs are rejected or not monitored.';
	return h('ul', { class: 'issues' }, h('li', { class: 'warning' }, message, h('p', {}, remedy)));
}

/**
 * Renders the status of a job, followed by its cause.
 * @param {Job} job
 */
export function renderJobStatus(job) {
	const cause = describeCause(job);
	return [
		h('span', { class: `badge ${severities[job.status] ?? 'neutral'}` }, userText(job.status)),
		cause && h('small', {}, ' ', userText(cause)),
	];
}

/** @param {Job} job */
function describeCause({ status, failing, due, missed, running, last_run: last }) {
	const runTime = running && `for ${formatDuration(running.duration_ms)}`;
	if (!failing) return status === 'running' && runTime;
	/** @type {(text: string, time: string | undefined) => string | undefined} */
	const at = (text, time) => time && `${text} at ${formatTime(new Date(time), true)}`;
	const causes = [status === 'missed' ? at('the period ended', missed) : at('was due', due)];
	if (status === last?.outcome) causes[0] = describeFailure(last);
	else if (last?.outcome === 'failed') causes.push(`the last run failed: ${describeFailure(last)}`);
	return [...causes, runTime && `now running ${runTime}`].filter(Boolean).join('; ');
}

/** @param {import('../types').JobRun} run */
function describeFailure({ outcome, exit_code: code, message }) {
	const reported = [code !== undefined && `exit code ${code}`, message && `“${message}”`].filter(Boolean);
	if (reported.length > 0) return reported.join(', ');
	return outcome === 'interrupted' ? 'it stopped without a result' : 'no reason was reported';
}

/**
 * @param {Job[]} jobs
 * @param {string} [label] See table.
 */
export function renderJobs(jobs, label = 'Jobs') {
	const columns = [
		{ title: 'Job' },
		{ title: 'Status', wraps: true },
		{ title: 'Host', wraps: true },
		{ title: 'Last run', numeric: true, wideOnly: true },
		{ title: 'Last success', numeric: true, wideOnly: true },
		jobs.some((job) => job.missed) && { title: 'Last missed', numeric: true, wideOnly: true },
		{ title: 'Every', wideOnly: true },
	];
	const rows = jobs.map((job) => {
		const { name, last_success: success, due, missed, last_run: last, running } = job;
		// The status describes the last run if that has failed, even while the next one is running.
		const run = job.status === last?.outcome ? last : (running ?? last);
		return {
			key: `job ${name}`,
			cells: [
				lockLink(name),
				renderJobStatus(job),
				run && renderHost(run),
				last?.ended && timeAgo(Date.parse(last.ended)),
				success ? timeAgo(Date.parse(success)) : missing('none'),
				missed && timeAgo(Date.parse(missed)),
				renderEvery(job),
			],
			details: [
				detail('Schedule', job.schedule),
				detail('Due', due && formatTime(new Date(due), true)),
				detail('Held by', running && clientLabel(running)),
				...(last ? runDetails(last) : []),
			],
		};
	});
	return table(label, columns, rows);
}

/** @param {import('../types').JobRun} run */
function renderHost(run) {
	const { host, identity } = run;
	const addsIdentity = host && identity && !identity.includes(host);
	return [userText(host || identity), addsIdentity && h('small', { class: 'muted' }, ' ', userText(identity))];
}

/** @param {Job} job */
function renderEvery({ schedule, interval_ms: interval }) {
	if (schedule) return userText(schedule);
	return interval ? duration(interval) : missing('not set');
}

/** @param {import('../types').JobRun} run */
function runDetails(run) {
	// The run of a holder that died lasts until its session expires.
	const bound = run.outcome === 'interrupted' && run.exit_code === undefined ? 'at most ' : '';
	return [
		detail('Last run by', run.identity && clientLabel(run)),
		detail('Last outcome', describeResult(run)),
		detail('Message', run.message),
		detail('Work', run.duration_ms && bound + formatDuration(run.duration_ms)),
		...originDetails(run),
		detail('Token', String(run.token)),
	];
}
