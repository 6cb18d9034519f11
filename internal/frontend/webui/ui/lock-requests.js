// The tables of a lock's holders and waiters.

import { may } from './access.js';
import { showBreakDialog } from './break-dialog.js';
import { clientLabel, describeContact, detail, leaseNoun, livenessBadge, originDetails } from './client.js';
import { duration, lockLinks, missing, renderOmitted, section } from './components.js';
import { countStandbys, describePendingBreak } from './diagnosis.js';
import { escapeInvisible, h, userText } from './dom.js';
import { elapsedTime, formatDuration, formatNumber, pluralize } from './format.js';
import { renderFinished } from './outcome.js';
import { table } from './table.js';

/**
 * @typedef {import('../types').Lock} Lock
 * @typedef {import('../types').Holder} Holder
 * @typedef {import('../types').Waiter} Waiter
 */

/** @param {Lock} lock */
export function renderHolders(lock) {
	const columns = [
		{ title: 'Client' },
		{ title: 'Status' },
		{ title: 'Mode', wideOnly: true },
		{ title: 'Held for', numeric: true, wideOnly: true },
		{ title: 'Ends', wideOnly: true },
		lock.holders.some(({ names }) => names.length > 1) && { title: 'Together with', wideOnly: true, wraps: true },
		may('break', lock.name) && { title: 'Break', numeric: true, isAction: true },
	];
	const rows = lock.holders.map((holder) => ({
		key: String(holder.token),
		cells: [
			clientLabel(holder),
			holder.retained ? renderFinished(holder) : livenessBadge(holder.liveness, leaseNoun(holder)),
			[userText(holder.mode), holder.candidate && missing(lock.pool ? ' member' : ' leader')],
			elapsedTime(holder.held_ms),
			userText(describeEnd(holder)),
			renderOtherNames(holder, lock),
			!holder.ended && holder.names.every((name) => may('break', name)) && breakButton(lock, holder),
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
			...requestDetails(holder),
		],
	}));
	return section(
		'holders',
		lock.held > 1 ? `${formatNumber(lock.held)} holders` : 'Holder',
		table('Holders', columns, rows),
		renderOmitted(lock.holders.length, lock.held),
	);
}

/**
 * Returns the details that holders and waiters have in common. The value of a Kubernetes Lease is
 * the gateway's record of it, which is too long for a table.
 * @param {(Holder | Waiter) & { key?: boolean }} request
 */
const requestDetails = (request) => [
	...originDetails(request),
	!(request.key && request.program === 'kubernetes') && detail('Value', request.value),
	detail('Value in base64', request.value_base64),
];

/**
 * Renders the other locks of a request. The node omits the names that the user may not see.
 * @param {Holder | Waiter} request
 * @param {Lock} lock
 */
const renderOtherNames = ({ names }, lock) => lockLinks(names.filter((name) => name !== lock.name));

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
export function renderQueue(lock) {
	const columns = [
		{ title: 'Client' },
		{ title: 'Position', numeric: true, wideOnly: true },
		{ title: 'Priority', numeric: true, wideOnly: true },
		{ title: 'Status' },
		{ title: 'Mode', wideOnly: true },
		{ title: 'Waiting for', numeric: true },
		{ title: 'Timeout', numeric: true, wideOnly: true },
		lock.waiters.some(({ names }) => names.length > 1) && { title: 'Together with', wideOnly: true, wraps: true },
	];
	const rows = lock.waiters.map((waiter, i) => ({
		key: `${waiter.session} ${waiter.identity}`,
		cells: [
			clientLabel(waiter),
			i + 1,
			waiter.priority ?? 0,
			livenessBadge(waiter.liveness),
			[userText(waiter.mode), waiter.candidate && missing(' standby'), waiter.standby && missing(' job standby')],
			elapsedTime(waiter.waited_ms),
			waiter.left_ms ? ['in ', duration(waiter.left_ms)] : missing('none'),
			renderOtherNames(waiter, lock),
		],
		details: [
			detail('Liveness', describeContact(waiter.liveness)),
			Boolean(lock.slots) && detail('Slots', waiter.slot_count),
			...requestDetails(waiter),
		],
	}));
	return section(
		'queue',
		['Queue ', h('small', {}, describeQueue(lock))],
		table('Waiters', columns, rows),
		renderOmitted(lock.waiters.length, lock.waiting),
	);
}

/** @param {Lock} lock */
export function describeQueue(lock) {
	const standbys = countStandbys(lock);
	const waiters = lock.waiting - standbys;
	const parts = [waiters && pluralize(waiters, 'waiter'), standbys && pluralize(standbys, 'standby')];
	return parts.filter(Boolean).join(' and ') || 'no waiters';
}
