// The detail view of a lock: its holders, queue and history.

import { lockRequest, serverNow } from './api.js';
import { blockerFinder } from './blockers.js';
import { followBreak } from './break-dialog.js';
import { loadCharts } from './chart.js';
import { clientLabel } from './client.js';
import {
	breadcrumbs,
	emptyState,
	historyURL,
	lockURL,
	note,
	poolURL,
	renderOrError,
	section,
	viewURL,
} from './components.js';
import { me, readState } from './connection.js';
import { diagnoseLock } from './diagnosis.js';
import { escapeInvisible, h, userText } from './dom.js';
import { elapsedTime, formatDuration, formatNumber, formatTime, pluralize } from './format.js';
import { newestFirst, renderHolds } from './holds.js';
import { loadJobs, renderJobs } from './jobs.js';
import { allRecords, loadRecords, recordsLoader } from './load-records.js';
import { describeQueue, renderHolders, renderQueue } from './lock-requests.js';
import { describeResult, isLoss, isRunning } from './outcome.js';
import { renderPeriodPicker } from './period-picker.js';
import { checkPeriod, readPeriod } from './period.js';
import { describePool } from './pool.js';
import { describeAge, onlySummarized, renderCoverage, renderOtherRecords } from './records.js';
import { renderTimeline } from './timeline.js';

/**
 * @typedef {import('../types').Lock} Lock
 * @typedef {import('./period.js').Period} Period
 */

const maxTimelineHolds = 1000;
const maxHistoryRows = 20;
const maxFindings = 5;
const reusePerHold = 10; // milliseconds; the history of a busy lock would otherwise change too fast to read
// The search for a mistyped name uses this many leading characters of its last segment.
const searchStemLength = 4;

/**
 * @param {string} name
 * @param {URLSearchParams} params
 * @returns {import('./refresh.js').View}
 */
export function lockView(name, params) {
	const period = readPeriod(params);
	const isAutomatic = !params.get('since') && !params.get('until');
	let wasInUse = false; // the history can be older than the state of the lock
	const loadHistory = recordsLoader(
		(signal) => loadRecords(name, period, { limit: maxTimelineHolds }, signal),
		({ holds }) => holds.length * reusePerHold,
	);
	return {
		title: escapeInvisible(name),
		watch: { name },
		maxInterval: 2_000,
		updatesInPlace: true,
		async load(signal, connectionSignal) {
			/** @type {Lock} */
			const lock = await readState(...lockRequest(name, 'get'), signal);
			const periodError = checkPeriod(period); // shown by the period picker
			const records = periodError ? Promise.resolve(undefined) : loadHistory(connectionSignal);
			const loadedRecords = records.catch(() => undefined); // the history section shows the error
			const jobTable = loadJobs({ name }, signal);
			const isOverdue = jobTable.then(
				({ jobs }) => jobs.some(isPastDue),
				() => false, // the job section shows the error
			);
			const [job, history, charts] = await Promise.all([
				renderOrError(jobTable, ({ jobs }) => jobs.length > 0 && section('job', 'Job', renderJobs(jobs))),
				!periodError &&
					isOverdue.then((overdue) =>
						renderOrError(records, (result) => renderHistory(result, lock, period, isAutomatic, overdue)),
					),
				loadCharts(name, signal),
			]);
			const loaded = await loadedRecords;
			addBreakTimes(lock, loaded);
			followBreak(lock);
			wasInUse ||= lock.held > 0 || lock.waiting > 0 || lock.kind === 'pool' || job.some(Boolean);
			const isUnused = !wasInUse && lock.why.obstacle === 'none' && loaded && allRecords(loaded).length === 0;
			const allFindings = diagnoseLock(lock);
			const findings = allFindings.slice(0, maxFindings);
			const identities = lock.holders.map((holder) => escapeInvisible(holder.identity)).join(', ');
			const screenReaderStatus = [
				lock.held ? `${isFinished(lock) ? 'finished' : 'held'} by ${identities}` : 'free',
				describeQueue(lock),
				...findings.map((finding) => finding.title),
			].join(', ');
			return [
				breadcrumbs(name.slice(0, name.lastIndexOf('/') + 1)),
				h('h1', { tabindex: -1, class: name.length > 80 && 'long' }, userText(name)),
				h('p', { class: 'sr-only', role: 'status' }, screenReaderStatus),
				h('p', { class: 'lead' }, isUnused ? describeUnusedName(name) : describeState(lock)),
				!lock.pool && !me?.no_leader && renderWaitEstimate(lock),
				findings.length > 0 &&
					h('ul', { class: 'issues', 'data-key': 'findings' }, findings.map(renderFinding)),
				allFindings.length > maxFindings &&
					note(`Showing ${maxFindings} of ${formatNumber(allFindings.length)} findings. All holders follow.`),
				...job,
				lock.holders.length > 0 && renderHolders(lock),
				lock.waiting > 0 && renderQueue(lock),
				section(
					'history',
					['History ', loaded && h('small', {}, describeAge(loaded))],
					renderPeriodPicker(period, (selected) => lockURL(name, selected), isAutomatic),
					history,
				),
				charts,
			];
		},
	};
}

/**
 * Reports whether the due time of a job has passed, even if its status is that of a failed run.
 * @param {import('../types').Job} job
 */
const isPastDue = (job) => Boolean(job.due && Date.parse(job.due) < serverNow());

/**
 * Copies the time of each pending break from the history, which is the only source for it.
 * @param {Lock} lock
 * @param {import('./load-records.js').Records | undefined} records
 */
function addBreakTimes(lock, records) {
	const times = new Map(records?.holds.map((hold) => [hold.token, hold.break?.at]));
	for (const holder of lock.holders) {
		if (holder.break) holder.break.at = times.get(holder.token);
	}
}

/** @param {ReturnType<typeof diagnoseLock>[number]} finding */
const renderFinding = ({ severity, title, holder, evidence, advice }) =>
	h(
		'li',
		{ class: severity },
		h('strong', {}, title),
		h('div', {}, userText(holder.identity), ': ', evidence),
		h('p', {}, advice),
	);

/** @param {string} name */
function describeUnusedName(name) {
	const segment = name.split('/').findLast(Boolean) ?? name;
	const find = [...segment].slice(0, searchStemLength).join('');
	return [
		'This name is not in use, and no use of it is recorded in the period below. Check the spelling, or ',
		h('a', { href: viewURL('/locks', { find }) }, 'search for similar names'),
		'.',
	];
}

/** @param {Lock} lock */
function describeState(lock) {
	if (lock.pool) {
		const link = h('a', { href: poolURL(lock.name) }, 'pool');
		return ['A ', link, ` with ${describePool(lock.pool)} Its holders are the members.`];
	}
	const first = lock.holders[0];
	const { obstacle, text } = lock.why;
	const prospect = me?.no_leader ? '' : ' A request would be granted immediately.';
	if (obstacle === 'none') return `${describeAvailability(lock)}.${prospect}`;
	if (obstacle !== 'held' || !first) return [userText(text), '.'];
	if (isFinished(lock)) return describeFinished(lock);
	const verb = first.candidate ? 'Led' : 'Held';
	return [
		lock.slots ? `All ${formatNumber(lock.slots)} slots are held by ` : `${verb} by `,
		clientLabel(first),
		' for ',
		elapsedTime(first.held_ms),
		lock.held > 1 && ` and ${formatNumber(lock.held - 1)} more`,
		`, with ${describeQueue(lock)}.`,
	];
}

/**
 * Reports whether a lock is held only for the minimum hold time or a delayed release.
 * @param {Lock} lock
 */
const isFinished = (lock) => lock.held === lock.holders.length && lock.holders.every((holder) => holder.retained);

/** @param {Lock} lock */
function describeFinished(lock) {
	const [first] = lock.holders;
	const left = Math.max(...lock.holders.map((holder) => holder.left_ms ?? 0));
	const freeAt = formatTime(new Date(serverNow() + left), true);
	return [
		'The run of ',
		clientLabel(first),
		isLoss(first.retained) ? ' has lost the lock' : ' has finished',
		first.outcome && userText(` (${describeResult(first)})`),
		`. The lock becomes free in ${formatDuration(left)}, at ${freeAt}.`,
		(first.outcome === 'failed' || first.outcome === 'interrupted') && ' To rerun the job sooner, break the hold.',
	];
}

/** @param {Lock} lock */
function describeAvailability(lock) {
	if (lock.slots) return `${formatNumber(lock.slots - lock.held)} of ${pluralize(lock.slots, 'slot')} free`;
	return lock.held ? 'The lock can accept more holders' : 'The lock is free';
}

/** @param {Lock} lock */
function renderWaitEstimate(lock) {
	const { obstacle, expected_ms: estimate, holds } = lock.why;
	const sample = `the last ${pluralize(holds, 'hold')}`;
	const text = estimate
		? `Estimated wait for a new request: ${formatDuration(estimate)}, based on ${sample}.`
		: `No wait estimate is available, because the current hold has lasted longer than each of ${sample}.`;
	const isPredictable = obstacle !== 'none' && !isFinished(lock) && !lock.holders[0]?.candidate;
	return isPredictable && holds > 0 && h('p', { class: 'note' }, text);
}

/**
 * @param {import('./load-records.js').Records} records
 * @param {Lock} lock
 * @param {Period} period
 * @param {boolean} isAutomatic Whether the user has not chosen a period.
 * @param {boolean} isOverdue
 */
function renderHistory(records, lock, period, isAutomatic, isOverdue) {
	const holds = newestFirst(records.holds.filter((hold) => !isRunning(hold)));
	const findBlockers = blockerFinder(records);
	const emptyText = records.summaries.length ? onlySummarized : 'No completed holds were recorded in this period.';
	/** @param {string} outcome */
	const urlFor = (outcome) => historyURL({ lock: lock.name, outcome, ...period });
	/** @type {(label: string, outcome: string) => Element} */
	const link = (label, outcome) => h('a', { href: urlFor(outcome) }, label);
	return [
		renderTimeline(records, lock, period, isAutomatic, isOverdue, (selected) => lockURL(lock.name, selected)),
		renderCoverage(records),
		records.cutoff &&
			note(
				'The timeline has only the newest records. ',
				h('a', { href: lockURL(lock.name, { ...period, until: records.cutoff }) }, 'Older records'),
			),
		holds.length > 0
			? renderHolds(holds.slice(0, maxHistoryRows), false, findBlockers)
			: emptyState(emptyText),
		holds.length > maxHistoryRows &&
			note(
				`Showing the newest ${maxHistoryRows}. View `,
				link('all holds', ''),
				' or only the ',
				link('failed and interrupted ones', 'failed,interrupted'),
				'.',
			),
		...renderOtherRecords(records, false, findBlockers, { maxRows: maxHistoryRows, href: urlFor('') }),
	];
}
