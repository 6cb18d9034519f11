// The detail view of a lock: its holders, queue and history.

import { getJSON, getMe, lockRequest } from './api.js';
import { backgroundLoader } from './background.js';
import { showBreakDialog } from './break-dialog.js';
import { renderCharts } from './chart.js';
import { clientLabel, detail, leaseNoun, originDetails, renderLiveness } from './client.js';
import {
	breadcrumbs,
	emptyState,
	historyURL,
	lockLinks,
	lockURL,
	note,
	renderOrError,
	section,
	table,
	viewURL,
} from './components.js';
import { describePendingBreak, diagnoseLock } from './diagnosis.js';
import { escapeInvisible, h, userText } from './dom.js';
import { elapsedTime, formatDuration, formatNumber, pluralize } from './format.js';
import { checkPeriod, readPeriod, renderPeriodPicker } from './period.js';
import { allRecords, loadRecords, newestFirst, renderCoverage, renderHolds, renderOtherRecords } from './records.js';
import { readState } from './stale.js';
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
			const states = lock.holders.map((holder) => [holder.ended, Boolean(holder.break)]);
			newestToken = Math.max(newestToken, lock.newest_token);
			const periodError = checkPeriod(period); // shown by the period picker
			const records = periodError
				? Promise.resolve(undefined)
				: loadHistory(viewSignal, [newestToken, lock.waiting, states].join());
			const [history, charts] = await Promise.all([
				renderOrError(records, (result) =>
					result
						? renderHistory(result, lock, period, isAutomatic)
						: !periodError && emptyState('Loading the history…'),
				),
				renderOrError(loadMinutes(viewSignal), (minutes) => minutes && renderCharts(minutes, true), true),
			]);
			const loaded = await records.catch(() => undefined); // the history section shows the error
			addBreakTimes(lock, loaded);
			wasInUse ||= lock.held > 0 || lock.waiting > 0;
			const isUnused = !wasInUse && lock.why.obstacle === 'none' && loaded && allRecords(loaded).length === 0;
			const findings = diagnoseLock(lock).slice(0, maxFindings);
			const identities = lock.holders.map((holder) => escapeInvisible(holder.identity)).join(', ');
			const screenReaderStatus = [
				lock.held ? `held by ${identities}` : 'free',
				`${formatNumber(lock.waiting)} waiting`,
				...findings.map((finding) => finding.title),
			].join(', ');
			return [
				breadcrumbs(name.slice(0, name.lastIndexOf('/') + 1)),
				h('h1', { tabindex: -1, class: name.length > 80 && 'long' }, userText(name)),
				h('p', { class: 'sr-only', role: 'status' }, screenReaderStatus),
				h('p', { class: 'lead' }, isUnused ? describeUnusedName(name) : describeState(lock)),
				renderWaitEstimate(lock),
				findings.length > 0 &&
					h('ul', { class: 'issues', 'data-key': 'findings' }, findings.map(renderFinding)),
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
	const first = lock.holders[0];
	const { obstacle, text } = lock.why;
	if (obstacle === 'none') return `${describeAvailability(lock)}. A request would be granted immediately.`;
	if (obstacle !== 'held' || !first) return [userText(text), '.'];
	return [
		lock.slots ? `All ${formatNumber(lock.slots)} slots are held by ` : 'Held by ',
		clientLabel(first),
		' for ',
		elapsedTime(first.held_ms),
		lock.held > 1 && ` and ${formatNumber(lock.held - 1)} more`,
		lock.waiting ? `, with ${pluralize(lock.waiting, 'waiter')}.` : ', with no waiters.',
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
	return obstacle !== 'none' && holds > 0 && h('p', { class: 'note' }, text);
}

/**
 * @param {Lock} lock
 * @param {boolean} canBreak
 */
function renderHolders(lock, canBreak) {
	const columns = [
		{ title: 'Client' },
		{ title: 'Liveness' },
		{ title: 'Hold' },
		{ title: 'Held for', numeric: true },
		{ title: 'Ends' },
		canBreak && { title: 'Break', numeric: true, hideTitle: true },
	];
	const rows = lock.holders.map((holder) => ({
		key: String(holder.token),
		cells: [
			describeClient(holder),
			renderLiveness(holder.liveness, holder.held_ms, leaseNoun(holder)),
			[
				userText(holder.mode),
				detail('Token', String(holder.token)),
				detail('Slots', holder.slot_numbers?.join(', ')),
				otherLocks(holder, lock),
			],
			elapsedTime(holder.held_ms),
			[userText(describeEnd(holder)), holder.break && detail('Break', describePendingBreak(holder.break))],
			!holder.ended && breakButton(lock, holder),
		],
	}));
	return section(
		'holders',
		lock.held > 1 ? `${formatNumber(lock.held)} holders` : 'Holder',
		table('Holders', columns, rows, 'stacked'),
		lock.held > lock.holders.length && note(`Showing the first ${formatNumber(lock.holders.length)}.`),
	);
}

/**
 * Renders a client and its value. The value of a Kubernetes Lease is the gateway's record of it,
 * which is too long for a table.
 * @param {(Holder | Waiter) & { key?: boolean }} client
 */
const describeClient = (client) => [
	clientLabel(client),
	...originDetails(client),
	!(client.key && client.program === 'kubernetes') && detail('Value', client.value),
	detail('Value in base64', client.value_base64),
];

/**
 * Renders the other locks of a request for several locks.
 * @param {Holder | Waiter} request
 * @param {Lock} lock
 */
function otherLocks(request, lock) {
	const names = request.names.filter((name) => name && name !== lock.name);
	return names.length > 0 && detail('Together with', lockLinks(names));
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
	if (holder.retained) return `${holder.retained}; minimum hold ends in ${remaining}`;
	if (!holder.lease) return 'with its session';
	if (holder.no_expiry) return 'when its client deletes it';
	if (holder.restored) return `in ${remaining}; a restored key cannot be renewed`;
	return holder.break ? `in ${remaining} at the latest` : `in ${remaining}, unless renewed`;
}

/** @param {Lock} lock */
function renderQueue(lock) {
	const columns = [
		{ title: 'Client' },
		{ title: 'Position', numeric: true },
		{ title: 'Priority', numeric: true },
		{ title: 'Liveness' },
		{ title: 'Request' },
		{ title: 'Waiting for', numeric: true },
		{ title: 'Timeout', numeric: true },
	];
	const rows = lock.waiters.map((waiter, i) => ({
		key: `${waiter.session} ${i}`,
		cells: [
			describeClient(waiter),
			i + 1,
			waiter.priority ?? 0,
			renderLiveness(waiter.liveness),
			[
				userText(waiter.mode),
				Boolean(lock.slots) && detail('Slots', waiter.slot_count),
				otherLocks(waiter, lock),
			],
			elapsedTime(waiter.waited_ms),
			waiter.left_ms ? `in ${formatDuration(waiter.left_ms)}` : 'none',
		],
	}));
	return section(
		'queue',
		['Queue ', h('small', {}, pluralize(lock.waiting, 'request'))],
		table('Waiters in queue order', columns, rows, 'stacked'),
		lock.waiting > lock.waiters.length && note(`Showing the first ${formatNumber(lock.waiters.length)}.`),
	);
}

/**
 * @param {import('./records.js').Records} records
 * @param {Lock} lock
 * @param {Period} period
 * @param {boolean} isAutomatic Whether the user has not chosen a period.
 */
function renderHistory(records, lock, period, isAutomatic) {
	const holds = newestFirst(records.holds.filter((hold) => hold.how));
	/** @type {(label: string, ended: string) => Element} */
	const link = (label, ended) => h('a', { href: historyURL({ lock: lock.name, ended, ...period }) }, label);
	return [
		renderTimeline(records, lock, period, isAutomatic, (selected) => lockURL(lock.name, selected)),
		renderCoverage(records),
		records.cutoff &&
			note(
				'The timeline has only the newest records. ',
				h('a', { href: lockURL(lock.name, { ...period, until: records.cutoff }) }, 'Older records'),
			),
		holds.length > 0
			? renderHolds(holds.slice(0, maxHistoryRows), false)
			: emptyState('No completed holds were recorded in this period.'),
		holds.length > maxHistoryRows &&
			note(
				`Showing the newest ${maxHistoryRows}. View `,
				link('all holds', ''),
				' or only the ',
				link('expired and broken holds', 'expired,broken'),
				'.',
			),
		...renderOtherRecords(records, false, maxHistoryRows),
	];
}
