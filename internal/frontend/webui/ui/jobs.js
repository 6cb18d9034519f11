// The jobs that have failed, were interrupted or are overdue.

import { getMe } from './api.js';
import { backgroundLoader } from './background.js';
import { clientLabel } from './client.js';
import { emptyState, historyURL, lockLink, missing, note, section, timeAgo } from './components.js';
import { h } from './dom.js';
import { formatDuration, formatNumber, formatTime } from './format.js';
import { holdDetails } from './holds.js';
import { isLoss, isStoppedLeader, renderOutcome, workEnd } from './outcome.js';
import { describeLimits, loadRecords } from './records.js';
import { isOverdue, lastRuns, usualInterval } from './schedule.js';
import { table } from './table.js';

/**
 * @typedef {import('../types').PastHold} PastHold
 * @typedef {import('./records.js').Records} Records
 * @typedef {object} JobProblem
 * @property {string} name
 * @property {number} end Time at which the run ended.
 * @property {PastHold} [hold] The failed run, or the last run of an overdue job.
 * @property {number} [interval] The usual interval. It is set only if the job is overdue.
 * @property {import('./dom.js').Child} since What is known about later runs.
 * @property {boolean} [isResolved] Whether a later run has ended without a failure.
 */

const day = { since: '24h', until: '' };
const week = { since: '7d', until: '' };
const unfinished = 'failed,interrupted';
const maxRows = 10;

// A query for failures is cheap, and is repeated after minAge milliseconds. The others read the
// disk of every node. They are repeated after maxAge, or after minAge if the view has changed.
const minAge = 10_000;
const maxAge = 60_000;

/**
 * @param {import('./period.js').Period} period
 * @param {import('./api.js').Query} query
 * @param {number} age
 */
const historyLoader = (period, query, age) => backgroundLoader(() => loadRecords('', period, query), age, minAge);

const newLoaders = () => ({
	failures: historyLoader(day, { outcome: unfinished, latest: 'true' }, minAge),
	successes: historyLoader(day, { outcome: 'succeeded', latest: 'true' }, maxAge),
	recent: historyLoader(week, {}, maxAge),
});

// The views share their results, because each keystroke of a search creates a view. The results
// depend on the user's permissions.
/** @type {WeakMap<import('../types').Me, ReturnType<typeof newLoaders>>} */
const loadersByUser = new WeakMap();

/**
 * Returns the jobs that need attention and the newest records, or undefined while they are loading.
 * @param {string} view Name of the calling view.
 * @param {AbortSignal} viewSignal
 */
export async function findJobProblems(view, viewSignal) {
	const me = await getMe();
	const loaders = loadersByUser.get(me) ?? newLoaders();
	loadersByUser.set(me, loaders);
	const failures = await loaders.failures(viewSignal, view);
	if (!failures) return undefined;
	const failed = failures.holds.filter(isFailedJob);
	// The failures remain useful if a slower query fails.
	const recent = await loaders.recent(viewSignal, view).catch(() => undefined);
	const needsSuccesses = failed.length > 0 && recent?.truncated;
	const successes = needsSuccesses ? await loaders.successes(viewSignal, view).catch(() => undefined) : recent;
	const problems = failed.map((hold) => describeFailure(hold, successes));
	if (recent) problems.push(...findOverdue(recent));
	/** @param {JobProblem} problem */
	const rank = (problem) => (problem.isResolved ? 2 : problem.interval ? 1 : 0);
	problems.sort((a, b) => rank(a) - rank(b) || b.end - a.end);
	return { problems, failures, recent };
}

/**
 * A lease or key that expires also counts as interrupted, but many clients let them expire.
 * @param {PastHold} hold
 */
function isFailedJob(hold) {
	if (hold.outcome !== 'interrupted') return hold.outcome === 'failed';
	return !isStoppedLeader(hold) && !(hold.lease && !hold.retained && isLoss(hold.how));
}

/**
 * @param {PastHold} hold
 * @param {Records | undefined} records Includes the last successful run of each lock.
 * @returns {JobProblem}
 */
function describeFailure(hold, records) {
	const { name } = hold;
	const end = workEnd(hold);
	const problem = { name, end, hold };
	if (!records || records.interval.to < end) return { ...problem, since: missing('not checked yet') };
	const holds = records.holds.filter((other) => other.name === name && other.outcome === 'succeeded');
	const success = Math.max(...holds.map(workEnd));
	if (success > end) {
		const text = `succeeded at ${formatTime(new Date(success), true)}`;
		return { ...problem, since: h('span', { class: 'badge healthy' }, text), isResolved: true };
	}
	// A summary counts no failures, but may count holds without an outcome.
	if (records.summaries.some((summary) => summary.name === name && Date.parse(summary.to) > end)) {
		return { ...problem, since: 'ran without a failure', isResolved: true };
	}
	const hasGap = records.gaps.some((gap) => gap.to > end);
	return { ...problem, since: hasGap ? 'no recorded success' : 'has not succeeded' };
}

/**
 * @param {Records} records
 * @returns {JobProblem[]}
 */
function findOverdue(records) {
	const holds = Map.groupBy(records.holds, (hold) => hold.name);
	return lastRuns(records).flatMap((run) => {
		const interval = usualInterval(holds.get(run.name) ?? []);
		const hasGap = records.gaps.some((gap) => gap.to > run.end);
		const since = hasGap ? 'no recorded run' : 'has not run';
		return isOverdue(run, interval, records.interval.to) ? [{ ...run, interval, since }] : [];
	});
}

/**
 * Renders the kind of a problem.
 * @param {JobProblem} problem
 */
export function renderJobProblem({ hold, interval = 0 }) {
	if (hold && !interval) return renderOutcome(hold);
	const usual = ` usually runs every ${formatDuration(interval)}`;
	return [h('span', { class: 'badge warning' }, 'overdue'), h('small', { class: 'muted' }, usual)];
}

/**
 * Narrow screens hide the column that reports a later success, so they get a prefix instead.
 * @param {import('./dom.js').Child[]} kind
 */
const renderResolved = (kind) =>
	h('span', { class: 'resolved' }, h('span', { class: 'narrow-only' }, 'earlier: '), kind);

/** @param {NonNullable<Awaited<ReturnType<typeof findJobProblems>>>} result */
export function renderJobProblems({ problems, failures, recent }) {
	const columns = [
		{ title: 'Lock' },
		{ title: 'Problem' },
		{ title: 'Ended', numeric: true, wideOnly: true },
		{ title: 'Since then', wideOnly: true },
		{ title: 'Client', wideOnly: true },
	];
	const rows = problems.slice(0, maxRows).map((problem) => {
		const { name, end, hold, interval, since, isResolved } = problem;
		const kind = renderJobProblem(problem);
		return {
			key: `${interval ? 'overdue' : 'failed'} ${name}`,
			cells: [
				lockLink(name),
				isResolved ? renderResolved(kind) : kind,
				timeAgo(end),
				since,
				hold && clientLabel(hold),
			],
			details: hold && holdDetails(hold),
		};
	});
	return section(
		'jobs',
		['Failed and overdue jobs ', h('small', {}, 'failures of the last 24 hours')],
		rows.length > 0 ? table('Failed and overdue jobs', columns, rows) : emptyState('None recorded.'),
		note(
			problems.length > maxRows && `Showing ${maxRows} of ${formatNumber(problems.length)}. `,
			describeLimits(failures),
			!recent && 'Overdue jobs have not been checked. ',
			recent?.truncated && 'Only the newest holds were checked for overdue jobs. ',
			'View ',
			h('a', { href: historyURL({ outcome: unfinished }) }, 'all failures'),
			' or the ',
			h('a', { href: historyURL({ latest: 'true', ...week }) }, 'last run of each lock'),
			'.',
		),
	);
}
