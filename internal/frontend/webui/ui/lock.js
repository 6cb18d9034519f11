// The detail view of a lock: its holders, queue and history.

import { getJSON, getMe, lockRequest, serverNow } from './api.js';
import { backgroundLoader } from './background.js';
import { blockerFinder } from './blockers.js';
import { showBreakDialog } from './break-dialog.js';
import { renderCharts } from './chart.js';
import { clientLabel, describeContact, detail, leaseNoun, livenessBadge, originDetails } from './client.js';
import {
	breadcrumbs,
	duration,
	emptyState,
	historyURL,
	lockLinks,
	lockURL,
	missing,
	note,
	poolURL,
	renderOrError,
	section,
	viewURL,
} from './components.js';
import { countStandbys, describePendingBreak, diagnoseLock } from './diagnosis.js';
import { escapeInvisible, h, userText } from './dom.js';
import { elapsedTime, formatDuration, formatNumber, formatTime, pluralize } from './format.js';
import { newestFirst, renderHolds } from './holds.js';
import { loadJobs, renderJobs } from './jobs.js';
import { describeResult, isLoss, isRunning, renderFinished } from './outcome.js';
import { renderPeriodPicker } from './period-picker.js';
import { checkPeriod, readPeriod } from './period.js';
import { describePool } from './pool.js';
import { allRecords, loadRecords, renderCoverage, renderOtherRecords } from './records.js';
import { readState } from './stale.js';
import { table } from './table.js';
import { renderTimeline } from './timeline.js';

/**
 * @typedef {import('../types').Lock} Lock
 * @typedef {import('../types').Holder} Holder
 * @typedef {import('../types').Waiter} Waiter
 * @typedef {import('./period.js').Period} Period
 */

// A history query reads the disk of every node. Its result is kept for historyMaxAge milliseconds,
// or for historyMinAge if the holders or waiters change.
const historyMaxAge = 60_000;
const historyMinAge = 10_000;

const maxTimelineHolds = 1000;
const maxHistoryRows = 20;
const maxFindings = 5;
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
	let newestToken = 0; // a free lock has no token, but a hold in between must reload the history
	const loadHistory = backgroundLoader(
		(signal) => loadRecords(name, period, { limit: maxTimelineHolds }, signal),
		historyMaxAge,
		historyMinAge,
	);
	const loadMinutes = backgroundLoader((signal) => getJSON('timeline', { name }, signal), historyMinAge);
	return {
		title: escapeInvisible(name),
		watch: { name },
		maxInterval: 2_000,
		updatesInPlace: true,
		async load(signal, viewSignal) {
			/** @type {Lock} */
			const lock = await readState(...lockRequest(name, 'get'), signal);
			const { rules, may: permissions = [] } = await getMe();
			const canBreak =
				!rules || permissions.some(({ verb, prefix }) => verb === 'break' && name.startsWith(prefix));
			const states = lock.holders.map((holder) => [holder.ended, holder.retained, Boolean(holder.break)]);
			newestToken = Math.max(newestToken, lock.newest_token);
			const periodError = checkPeriod(period); // shown by the period picker
			const records = periodError
				? Promise.resolve(undefined)
				: loadHistory(viewSignal, [newestToken, lock.waiting, states].join());
			const jobRow = loadJobs({ name }, signal).then(({ jobs }) => jobs.find((other) => other.name === name));
			const isOverdue = jobRow.then(isPastDue, () => false); // the job section shows the error
			const [job, history, charts] = await Promise.all([
				renderOrError(jobRow, (row) => row && section('job', 'Job', renderJobs([row])), true),
				renderOrError(Promise.all([records, isOverdue]), ([result, overdue]) =>
					result
						? renderHistory(result, lock, period, isAutomatic, overdue)
						: !periodError && emptyState('Loading the history…'),
				),
				renderOrError(loadMinutes(viewSignal), (minutes) => minutes && renderCharts(minutes, true), true),
			]);
			const loaded = await records.catch(() => undefined); // the history section shows the error
			addBreakTimes(lock, loaded);
			wasInUse ||= lock.held > 0 || lock.waiting > 0 || lock.kind === 'pool' || job.some(Boolean);
			const isUnused = !wasInUse && lock.why.obstacle === 'none' && loaded && allRecords(loaded).length === 0;
			const findings = diagnoseLock(lock).slice(0, maxFindings);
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
				!lock.pool && renderWaitEstimate(lock),
				findings.length > 0 &&
					h('ul', { class: 'issues', 'data-key': 'findings' }, findings.map(renderFinding)),
				...job,
				lock.holders.length > 0 && renderHolders(lock, canBreak),
				lock.waiting > 0 && renderQueue(lock),
				section(
					'history',
					'History',
					renderPeriodPicker(period, (selected) => lockURL(name, selected), isAutomatic),
					history,
				),
				...charts,
			];
		},
	};
}

/**
 * Reports whether the due time of a job has passed, even if its status is that of a failed run.
 * @param {import('../types').Job | undefined} job
 */
const isPastDue = (job) => Boolean(job?.due && Date.parse(job.due) < serverNow());

/**
 * Copies the time of each pending break from the history, which is the only source for it.
 * @param {Lock} lock
 * @param {import('./records.js').Records | undefined} records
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
	if (obstacle === 'none') return `${describeAvailability(lock)}. A request would be granted immediately.`;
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
function describeQueue(lock) {
	const standbys = countStandbys(lock);
	const waiters = lock.waiting - standbys;
	const parts = [waiters && pluralize(waiters, 'waiter'), standbys && pluralize(standbys, 'standby')];
	return parts.filter(Boolean).join(' and ') || 'no waiters';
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
 * @param {Lock} lock
 * @param {boolean} canBreak
 */
function renderHolders(lock, canBreak) {
	const columns = [
		{ title: 'Client' },
		{ title: 'Status' },
		{ title: 'Mode', wideOnly: true },
		{ title: 'Held for', numeric: true, wideOnly: true },
		{ title: 'Ends', wideOnly: true },
		canBreak && { title: 'Break', numeric: true, isAction: true },
	];
	const rows = lock.holders.map((holder) => ({
		key: String(holder.token),
		cells: [
			clientLabel(holder),
			holder.retained ? renderFinished(holder) : livenessBadge(holder.liveness, leaseNoun(holder)),
			[userText(holder.mode), holder.candidate && missing(lock.pool ? ' member' : ' leader')],
			elapsedTime(holder.held_ms),
			userText(describeEnd(holder)),
			!holder.ended && breakButton(lock, holder),
		],
		details: [
			detail('Message', holder.message),
			detail('Work', holder.worked_ms && [holder.worked_at_most && '≤ ', formatDuration(holder.worked_ms)]),
			detail('End reason', holder.retained),
			detail('Liveness', !holder.retained && describeContact(holder.liveness, holder.held_ms)),
			holder.break && detail('Break', describePendingBreak(holder.break)),
			detail('Token', String(holder.token)),
			detail('Slots', holder.slot_numbers?.join(', ')),
			detail('Shards', holder.shards && formatNumber(holder.shards)),
			detail('Items in its pool', holder.pool_count && formatNumber(holder.pool_count)),
			...requestDetails(holder, lock),
		],
	}));
	return section(
		'holders',
		lock.held > 1 ? `${formatNumber(lock.held)} holders` : 'Holder',
		table('Holders', columns, rows),
		lock.held > lock.holders.length && note(`Showing the first ${formatNumber(lock.holders.length)}.`),
	);
}

/**
 * Returns the details that holders and waiters have in common. The value of a Kubernetes Lease is
 * the gateway's record of it, which is too long for a table.
 * @param {(Holder | Waiter) & { key?: boolean }} request
 * @param {Lock} lock
 */
function requestDetails(request, lock) {
	const otherNames = request.names.filter((name) => name && name !== lock.name);
	return [
		otherNames.length > 0 && detail('Together with', lockLinks(otherNames)),
		...originDetails(request),
		!(request.key && request.program === 'kubernetes') && detail('Value', request.value),
		detail('Value in base64', request.value_base64),
	];
}

/**
 * @param {Lock} lock
 * @param {Holder} holder
 */
function breakButton(lock, holder) {
	const label = `Break the hold of ${escapeInvisible(holder.identity)}`;
	const onclick = () => showBreakDialog(lock, holder);
	return h('button', { type: 'button', class: 'secondary', 'aria-label': label, onclick }, 'Break…');
}

/** @param {Holder} holder */
function describeEnd(holder) {
	const remaining = formatDuration(holder.left_ms ?? 0);
	if (holder.ended) return `${holder.ended}; lock-delay ends in ${remaining}`;
	if (holder.retained) return `in ${remaining}, after the minimum hold`;
	if (!holder.lease) return 'with its session';
	if (holder.no_expiry) return 'when its client deletes it';
	if (holder.restored) return `in ${remaining}; a restored key cannot be renewed`;
	return holder.break ? `in ${remaining} at the latest` : `in ${remaining}, unless renewed`;
}

/** @param {Lock} lock */
function renderQueue(lock) {
	const columns = [
		{ title: 'Client' },
		{ title: 'Position', numeric: true, wideOnly: true },
		{ title: 'Priority', numeric: true, wideOnly: true },
		{ title: 'Status' },
		{ title: 'Mode', wideOnly: true },
		{ title: 'Waiting for', numeric: true },
		{ title: 'Timeout', numeric: true, wideOnly: true },
	];
	const rows = lock.waiters.map((waiter, i) => ({
		key: `${waiter.session} ${waiter.identity}`,
		cells: [
			clientLabel(waiter),
			i + 1,
			waiter.priority ?? 0,
			livenessBadge(waiter.liveness),
			[userText(waiter.mode), waiter.candidate && missing(' standby')],
			elapsedTime(waiter.waited_ms),
			waiter.left_ms ? ['in ', duration(waiter.left_ms)] : missing('none'),
		],
		details: [
			detail('Liveness', describeContact(waiter.liveness)),
			Boolean(lock.slots) && detail('Slots', waiter.slot_count),
			...requestDetails(waiter, lock),
		],
	}));
	return section(
		'queue',
		['Queue ', h('small', {}, describeQueue(lock))],
		table('Waiters', columns, rows),
		lock.waiting > lock.waiters.length && note(`Showing the first ${formatNumber(lock.waiters.length)}.`),
	);
}

/**
 * @param {import('./records.js').Records} records
 * @param {Lock} lock
 * @param {Period} period
 * @param {boolean} isAutomatic Whether the user has not chosen a period.
 * @param {boolean} isOverdue
 */
function renderHistory(records, lock, period, isAutomatic, isOverdue) {
	const holds = newestFirst(records.holds.filter((hold) => !isRunning(hold)));
	const findBlockers = blockerFinder(records);
	/** @type {(label: string, outcome: string) => Element} */
	const link = (label, outcome) => h('a', { href: historyURL({ lock: lock.name, outcome, ...period }) }, label);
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
			: emptyState('No completed holds were recorded in this period.'),
		holds.length > maxHistoryRows &&
			note(
				`Showing the newest ${maxHistoryRows}. View `,
				link('all holds', ''),
				' or only the ',
				link('failed and interrupted ones', 'failed,interrupted'),
				'.',
			),
		...renderOtherRecords(records, false, maxHistoryRows, findBlockers),
	];
}
