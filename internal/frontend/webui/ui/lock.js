// The detail view of a lock: its holders, queue and history.

import { getJSON, getMe, lockPath } from './api.js';
import { brokenTokens, showBreakDialog } from './break-dialog.js';
import { renderCharts } from './chart.js';
import { breadcrumbs, clientLabel, emptyState, renderIfAllowed, table } from './components.js';
import { escapeInvisible, h, userText } from './dom.js';
import { elapsedTime, formatDuration, formatNumber, formatTime, pluralize } from './format.js';

/**
 * @typedef {import('../types').Lock} Lock
 * @typedef {import('../types').Holder} Holder
 * @typedef {import('../types').History} History
 * @typedef {import('./dom.js').Child} Child
 */

// The history is expensive to load, so it is cached for this many milliseconds, or until the
// holders change.
const historyMaxAge = 15_000;

/**
 * @param {string} name
 * @returns {import('./refresh.js').View}
 */
export function lockView(name) {
	/** @type {{ key: string, loadedAt: number, sections: Child[] }} */
	let cache = { key: '', loadedAt: 0, sections: [] };
	return {
		title: escapeInvisible(name),
		watch: { name },
		async load(signal) {
			/** @type {Lock} */
			const lock = await getJSON(lockPath(name), {}, signal);
			const { rules, may: permissions = [] } = await getMe();
			const canBreak =
				!rules || permissions.some(({ verb, prefix }) => verb === 'break' && name.startsWith(prefix));
			const key = lock.holders.map((holder) => holder.token + (holder.ended ?? '')).join();
			if (cache.key !== key || Date.now() - cache.loadedAt > historyMaxAge) {
				const sections = await Promise.all([
					renderIfAllowed(getJSON('timeline', { name }, signal), (timeline) => renderCharts(timeline, true)),
					renderIfAllowed(getJSON(`${lockPath(name)}/history`, {}, signal), renderHistory, true),
				]);
				cache = { key, loadedAt: Date.now(), sections: sections.flat() };
			}
			const identities = lock.holders.map((holder) => escapeInvisible(holder.identity)).join(', ');
			const state = lock.held ? `held by ${identities}` : 'free';
			const screenReaderStatus = `${state}, ${formatNumber(lock.waiting)} waiting`;
			return [
				breadcrumbs(name.slice(0, name.lastIndexOf('/') + 1)),
				h('h1', { tabindex: -1, class: name.length > 80 && 'long' }, userText(name)),
				h('p', { class: 'sr-only', role: 'status' }, screenReaderStatus),
				h('p', { class: 'lead' }, describeState(lock)),
				renderWaitEstimate(lock),
				lock.holders.length > 0 && renderHolders(lock, canBreak),
				lock.waiting > 0 && renderQueue(lock),
				...cache.sections,
			];
		},
	};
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
	const showMode = lock.holders.some((holder) => holder.mode !== 'exclusive');
	const columns = [
		{ title: 'Client' },
		showMode && { title: 'Mode', wideOnly: true },
		{ title: 'Held for', numeric: true },
		{ title: 'Ends', wideOnly: true },
		{ title: 'Token', numeric: true, wideOnly: true },
		canBreak && { title: 'Break', numeric: true, hideTitle: true },
	];
	const rows = lock.holders.map((holder) => ({
		key: String(holder.token),
		cells: [
			[clientLabel(holder), holder.value && h('small', { class: 'value' }, userText(holder.value))],
			holder.mode,
			elapsedTime(holder.held_ms),
			describeEnd(holder),
			String(holder.token),
			!holder.ended && (brokenTokens.has(holder.token) ? 'break requested' : breakButton(lock, holder)),
		],
	}));
	return h(
		'section',
		{ 'aria-labelledby': 'holders' },
		h('h2', { id: 'holders' }, lock.held > 1 ? `${formatNumber(lock.held)} holders` : 'Holder'),
		table('Holders', columns, rows),
		lock.held > lock.holders.length &&
			h('p', { class: 'note' }, `Showing the first ${formatNumber(lock.holders.length)}.`),
	);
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
	return holder.lease ? `in ${remaining}, unless renewed` : 'with its session';
}

/** @param {Lock} lock */
function renderQueue(lock) {
	const columns = [
		{ title: 'Position' },
		{ title: 'Client' },
		{ title: 'Waiting for', numeric: true },
		{ title: 'Timeout', wideOnly: true },
	];
	const rows = lock.waiters.map((waiter, i) => ({
		key: `${waiter.identity} ${waiter.host} ${waiter.pid} ${i}`,
		cells: [
			i + 1,
			clientLabel(waiter),
			elapsedTime(waiter.waited_ms),
			waiter.left_ms ? `in ${formatDuration(waiter.left_ms)}` : 'none',
		],
	}));
	return h(
		'section',
		{ 'aria-labelledby': 'queue' },
		h('h2', { id: 'queue' }, 'Queue ', h('small', {}, pluralize(lock.waiting, 'request'))),
		table('Waiters in queue order', columns, rows),
		lock.waiting > lock.waiters.length &&
			h('p', { class: 'note' }, `Showing the first ${formatNumber(lock.waiters.length)}.`),
	);
}

/** @param {History} history */
function renderHistory(history) {
	const columns = [
		{ title: 'Client' },
		{ title: 'Started' },
		{ title: 'Duration', numeric: true },
		{ title: 'End reason', wideOnly: true },
	];
	const rows = history.holds
		.filter((hold) => hold.ended)
		.toReversed()
		.map((hold) => ({
			key: String(hold.token),
			cells: [
				clientLabel(hold),
				formatTime(new Date(hold.began), true),
				formatDuration(Date.parse(hold.ended ?? '') - Date.parse(hold.began)),
				hold.how ?? '',
			],
		}));
	return h(
		'section',
		{ 'aria-labelledby': 'history' },
		h('h2', { id: 'history' }, 'History'),
		rows.length === 0
			? emptyState(`This node has recorded no completed holds since ${formatTime(new Date(history.since))}.`)
			: table('Completed holds, newest first', columns, rows),
	);
}
