// The views of the job table. The node computes the status of each job.

import { clientLabel, detail, originDetails } from './client.js';
import {
	duration,
	emptyState,
	filterBar,
	historyURL,
	lockLink,
	missing,
	note,
	section,
	timeAgo,
} from './components.js';
import { h, userText } from './dom.js';
import { elapsedTime, formatDuration, formatNumber, formatTime, pluralize } from './format.js';
import { describeResult } from './outcome.js';
import { readState } from './stale.js';
import { table } from './table.js';

/**
 * @typedef {import('../types').Job} Job
 * @typedef {import('../types').JobTable} JobTable
 */

const maxOverviewRows = 20;
const pageSize = 200;
const reusePerJob = 1; // milliseconds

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
 * @param {boolean} onlyFailing
 * @param {string} [after]
 */
function jobsURL(onlyFailing, after) {
	const query = new URLSearchParams({ ...(onlyFailing && { failing: 'true' }), ...(after && { after }) });
	return query.size > 0 ? `#/jobs?${query}` : '#/jobs';
}

/**
 * @param {URLSearchParams} params
 * @returns {import('./refresh.js').View}
 */
export function jobsView(params) {
	const onlyFailing = params.get('failing') === 'true';
	const after = params.get('after') || undefined;
	return {
		title: 'Jobs',
		async load(signal) {
			const page = await loadJobs({ failing: onlyFailing ? 'true' : undefined, after, limit: pageSize }, signal);
			const failingFirst = page.jobs.toSorted((a, b) => +b.failing - +a.failing);
			return [
				h('h1', { tabindex: -1 }, 'Jobs'),
				page.full && renderFullWarning(),
				page.total > 0 &&
					filterBar('Show', [
						[`All (${formatNumber(page.total)})`, jobsURL(false), !onlyFailing],
						[`Need attention (${formatNumber(page.total_failing)})`, jobsURL(true), onlyFailing],
					]),
				page.jobs.length > 0 ? renderJobs(failingFirst) : renderEmpty(page),
				(after || page.next) &&
					h(
						'nav',
						{ class: 'pagination', 'aria-label': 'Pages' },
						after && h('a', { href: jobsURL(onlyFailing) }, 'First page'),
						page.next && h('a', { href: jobsURL(onlyFailing, page.next), rel: 'next' }, 'Next page'),
					),
				page.total > 0 && note('To retire a job, run ', h('code', {}, 'lockd jobs forget NAME'), '.'),
			];
		},
	};
}

/**
 * Renders the section of the overview.
 * @param {JobTable} page The first failing jobs.
 */
export function renderFailingJobs(page) {
	return section(
		'jobs',
		'Jobs that need attention',
		page.full && renderFullWarning(),
		page.jobs.length > 0 ? renderJobs(page.jobs) : renderEmpty(page),
		note(
			page.next && `Showing ${page.jobs.length} of ${formatNumber(page.total_failing)}. `,
			'View ',
			h('a', { href: jobsURL(Boolean(page.next)) }, page.next ? 'all of them' : 'all jobs'),
			' or the ',
			h('a', { href: historyURL({ outcome: 'failed,interrupted' }) }, 'failures of all locks'),
			'.',
		),
	);
}

/** @param {JobTable} page */
function renderEmpty({ total }) {
	if (total > 0) return emptyState(`None of ${pluralize(total, 'job')}.`);
	return emptyState('No jobs are monitored. Try: ', h('code', {}, "lockd lock NAME --every '@daily UTC' -- COMMAND"));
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
		cause && h('small', { class: 'muted' }, ' ', userText(cause)),
	];
}

/** @param {Job} job */
function describeCause({ status, failing, due, missed, last_run: last }) {
	if (!failing) return '';
	if (status === 'missed') return missed && `the period ended at ${formatTime(new Date(missed), true)}`;
	if (status !== last?.outcome) return due && `was due at ${formatTime(new Date(due), true)}`;
	const { exit_code: code, message } = last;
	return [code !== undefined && `exit code ${code}`, message && `“${message}”`].filter(Boolean).join(', ');
}

/** @param {Job[]} jobs */
export function renderJobs(jobs) {
	const columns = [
		{ title: 'Job' },
		{ title: 'Status' },
		{ title: 'Every', wideOnly: true },
		{ title: 'Last success', numeric: true },
		jobs.some((job) => job.missed) && { title: 'Last missed', numeric: true, wideOnly: true },
		{ title: 'Last run', numeric: true, wideOnly: true },
		{ title: 'Run by', wideOnly: true },
		jobs.some((job) => job.running) && { title: 'Held by', wideOnly: true },
	];
	const rows = jobs.map((job) => {
		const { name, last_success: success, due, missed, last_run: last, running } = job;
		return {
			key: `job ${name}`,
			cells: [
				lockLink(name),
				renderJobStatus(job),
				renderEvery(job),
				success ? timeAgo(Date.parse(success)) : missing('none'),
				missed && timeAgo(Date.parse(missed)),
				last?.ended && timeAgo(Date.parse(last.ended)),
				last?.identity && clientLabel(last),
				running && [clientLabel(running), ' for ', elapsedTime(running.duration_ms)],
			],
			details: [
				detail('Schedule', job.schedule),
				detail('Due', due && formatTime(new Date(due), true)),
				...(last ? runDetails(last) : []),
			],
		};
	});
	return table('Jobs', columns, rows);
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
		detail('Last outcome', describeResult(run)),
		detail('Message', run.message),
		detail('Work', run.duration_ms && bound + formatDuration(run.duration_ms)),
		...originDetails(run),
		detail('Token', String(run.token)),
	];
}
