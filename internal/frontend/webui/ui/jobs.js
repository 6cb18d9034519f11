// The views of the job table. The node computes the status of each job.

import { clientLabel, detail, originDetails } from './client.js';
import { duration, emptyState, historyURL, lockLink, missing, note, section, timeAgo } from './components.js';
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

/** @type {Record<string, string | undefined>} */
const severities = {
	succeeded: 'healthy',
	running: 'healthy',
	overdue: 'warning',
	interrupted: 'interrupted',
	failed: 'critical',
	hung: 'critical',
};

/**
 * @param {string} prefix
 * @param {AbortSignal} signal
 * @returns {Promise<JobTable>}
 */
export const loadJobs = (prefix, signal) => readState('jobs', { prefix: prefix || undefined }, signal);

/** @param {JobTable | undefined} jobTable */
export const failingJobs = (jobTable) => jobTable?.jobs.filter((job) => job.failing) ?? [];

/** @returns {import('./refresh.js').View} */
export const jobsView = () => ({
	title: 'Jobs',
	async load(signal) {
		const { jobs, full } = await loadJobs('', signal);
		const failingFirst = jobs.toSorted((a, b) => +b.failing - +a.failing);
		return [
			h('h1', { tabindex: -1 }, 'Jobs'),
			full && renderFullWarning(),
			jobs.length > 0 ? renderJobs(failingFirst) : renderNoJobs(),
			jobs.length > 0 && note('To retire a job, run ', h('code', {}, 'lockd jobs forget NAME'), '.'),
		];
	},
});

/**
 * Renders the section of the overview.
 * @param {JobTable} jobTable
 */
export function renderFailingJobs(jobTable) {
	const { jobs, full } = jobTable;
	const failing = failingJobs(jobTable);
	const placeholder = jobs.length > 0 ? emptyState(`None of ${pluralize(jobs.length, 'job')}.`) : renderNoJobs();
	return section(
		'jobs',
		'Jobs that need attention',
		full && renderFullWarning(),
		failing.length > 0 ? renderJobs(failing.slice(0, maxOverviewRows)) : placeholder,
		note(
			failing.length > maxOverviewRows && `Showing ${maxOverviewRows} of ${formatNumber(failing.length)}. `,
			'View ',
			h('a', { href: '#/jobs' }, 'all jobs'),
			' or the ',
			h('a', { href: historyURL({ outcome: 'failed,interrupted' }) }, 'failures of all locks'),
			'.',
		),
	);
}

const renderNoJobs = () =>
	emptyState('No jobs are monitored. Try: ', h('code', {}, 'lockd lock NAME --expect-every 24h -- COMMAND'));

function renderFullWarning() {
	const remedy = 'Remove retired jobs with lockd jobs forget NAME, and keep other locks out of --job-prefixes.';
	const message = 'The job table is full, so some jobs may not be monitored.';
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
function describeCause({ status, failing, due, last_run: last }) {
	if (!failing) return '';
	if (status !== last?.outcome) return due && `was due at ${formatTime(new Date(due), true)}`;
	const { exit_code: code, message } = last;
	return [code !== undefined && `exit code ${code}`, message && `“${message}”`].filter(Boolean).join(', ');
}

/** @param {Job[]} jobs */
export function renderJobs(jobs) {
	const columns = [
		{ title: 'Job' },
		{ title: 'Status' },
		{ title: 'Every', numeric: true, wideOnly: true },
		{ title: 'Last success', numeric: true },
		{ title: 'Last run', numeric: true, wideOnly: true },
		{ title: 'Run by', wideOnly: true },
		jobs.some((job) => job.running) && { title: 'Held by', wideOnly: true },
	];
	const rows = jobs.map((job) => {
		const { name, interval_ms: interval, last_success: success, due, last_run: last, running } = job;
		return {
			key: `job ${name}`,
			cells: [
				lockLink(name),
				renderJobStatus(job),
				interval ? duration(interval) : missing('not set'),
				success ? timeAgo(Date.parse(success)) : missing('none'),
				last?.ended && timeAgo(Date.parse(last.ended)),
				last?.identity && clientLabel(last),
				running && [clientLabel(running), ' for ', elapsedTime(running.duration_ms)],
			],
			details: [detail('Due', due && formatTime(new Date(due), true)), ...(last ? runDetails(last) : [])],
		};
	});
	return table('Jobs', columns, rows);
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
