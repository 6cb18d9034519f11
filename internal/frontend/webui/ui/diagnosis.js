// Rules that identify holders that need attention, with advice for each case.

import { describeBreak, describeContact, isFailing, neverExpires } from './client.js';
import { me } from './connection.js';
import { formatDuration, formatTime, pluralize } from './format.js';

/**
 * @typedef {import('../types').ListedHolder & Partial<import('../types').Holder>} Holder
 * @typedef {object} Finding
 * @property {'critical' | 'warning'} severity
 * @property {string} title
 * @property {import('./dom.js').Child[]} evidence
 * @property {string} advice
 */

// A lease is reported if it can block its waiters for at least this many more milliseconds. A key
// without an expiry is reported at this age.
const minBlockingLease = 5 * 60_000;

// A request that its own session blocks is reported after this many milliseconds. Shorter waits are
// common among the threads of one client.
const minSelfWait = 5000;

// A queue is reported if it has this many waiters, and one has waited for this many milliseconds. A
// queue that moves faster is only contention.
export const minLongQueue = 5;
const minLongWait = 5000;

/**
 * Returns the findings for one holder.
 * @param {Holder} holder
 * @param {number} waiting Number of waiters, without standbys.
 * @param {import('../types').Why} [why] Pass it only for the oldest active holder.
 * @returns {Finding[]}
 */
export function diagnoseHolder(holder, waiting, why) {
	if (holder.ended || holder.retained) return [];
	const { state, expires_in_ms: remaining = 0 } = holder.liveness ?? {};
	const contact = [describeContact(holder.liveness, holder.held_ms)];
	/** @type {Finding[]} */
	const findings = [];
	if (holder.break || holder.breaking) {
		findings.push({
			severity: 'warning',
			title: 'Break pending',
			evidence: holder.break ? describePendingBreak(holder.break) : [],
			advice: describeBreakOutcome(holder),
		});
	}
	if (state === 'disconnected') {
		findings.push({
			severity: 'critical',
			title: 'Holder is disconnected',
			evidence: contact,
			advice:
				'Its process has probably exited or was killed. No action is needed: the hold expires unless the ' +
				'client reconnects. Breaking the hold is safe, but does not free the lock sooner.',
		});
	}
	if (state === 'unresponsive') {
		findings.push({
			severity: 'critical',
			title: 'Holder is unresponsive',
			evidence: contact,
			advice:
				'Its keepalives are overdue, but no disconnect was detected. It may be partitioned or paused, or its ' +
				'host may be down. The hold expires unless the keepalives resume. Breaking the hold is safe, but ' +
				'does not free the lock sooner. Do not use lockd break --now, because the holder may still be running.',
		});
	}
	// Only a leader reports an expiry time, so this rule does not apply to stale data.
	if (state === 'unknown' && remaining > 0) {
		findings.push({
			severity: 'warning',
			title: 'No keepalive since the leader changed',
			evidence: contact,
			advice: 'A live holder sends one within a fifth of its TTL. Otherwise the holder is dead or unreachable.',
		});
	}
	if (state === 'lease' && waiting > 0 && remaining >= minBlockingLease) {
		findings.push({
			severity: 'warning',
			title: `Lease blocks ${pluralize(waiting, 'waiter')}`,
			evidence: contact,
			advice:
				'A lease outlives the process that acquired it, so it may have been forgotten. ' +
				'If its owner has finished, break the hold.',
		});
	}
	if (neverExpires(holder.liveness) && (waiting > 0 || holder.held_ms >= minBlockingLease)) {
		findings.push({
			severity: 'warning',
			title: 'Key has no expiry',
			evidence: contact,
			advice:
				'The key lasts until its client deletes it, even if that client has crashed. ' +
				'If the client has finished, break the hold now.',
		});
	}
	// The leader of an election holds its lock for as long as it can. Nobody can release a lock while
	// the cluster has no leader.
	if (why?.unusually_long && !holder.candidate && !me?.no_leader) {
		const samples = pluralize(why.typical_hold_samples ?? 0, 'hold');
		const typical = `${formatDuration(why.typical_hold_ms ?? 0)}, based on ${samples}`;
		findings.push({
			severity: 'warning',
			title: 'Held far longer than usual',
			evidence: [`held for ${formatDuration(holder.held_ms)}; the typical hold takes ${typical}`],
			advice:
				state === 'connected'
					? 'The holder is alive, and its keepalives prevent expiry. Check whether its work is stuck.'
					: 'Check whether the work of the holder is stuck.',
		});
	}
	return findings;
}

/** @param {Holder} holder */
function describeBreakOutcome(holder) {
	if (neverExpires(holder.liveness)) {
		return 'The client is not notified, and its key does not expire. If the client has finished, break the hold now.';
	}
	if (holder.key) return 'The client is not notified, but cannot renew past the grace period. The key then expires.';
	return holder.lease
		? 'The lease cannot be extended. It ends when it is released or expires.'
		: 'The hold ends when the holder releases it, or at most one TTL after the grace period.';
}

/** @param {import('../types').PendingBreak} request */
export const describePendingBreak = (request) => [
	'requested ',
	...(request.at ? [`at ${formatTime(new Date(request.at), true)} `] : []),
	...describeBreak(request),
	request.deadline_in_ms > 0
		? `; the grace period ends in ${formatDuration(request.deadline_in_ms)}`
		: '; the grace period is over',
];

/**
 * Returns the findings for all active holders of a lock.
 * @param {import('../types').Lock} lock
 */
export function diagnoseLock(lock) {
	const active = lock.holders
		.filter((holder) => !holder.ended && !holder.retained)
		.sort((a, b) => b.held_ms - a.held_ms);
	const waiting = lock.waiting - countStandbys(lock);
	const findings = active.flatMap((holder, i) => {
		const own = diagnoseHolder(holder, waiting, i === 0 ? lock.why : undefined);
		return [...own, ...diagnoseSelfWait(lock, holder)].map((finding) => ({ ...finding, holder }));
	});
	const [oldest] = active;
	if (findings.length > 0 || !oldest || lock.pool) return findings;
	const longestWait = Math.max(...lock.waiters.map((waiter) => (isStandby(waiter) ? 0 : waiter.waited_ms)), 0);
	return diagnoseQueue(waiting, longestWait, oldest.held_ms).map((finding) => ({ ...finding, holder: oldest }));
}

/**
 * Reports a long queue. Call it only if no problem of a holder explains the queue.
 * @param {number} waiting Number of waiters, without standbys.
 * @param {number} longestWait In milliseconds.
 * @param {number} heldFor Age of the oldest hold, in milliseconds.
 * @returns {Finding[]}
 */
export function diagnoseQueue(waiting, longestWait, heldFor) {
	if (waiting < minLongQueue || longestWait < minLongWait) return [];
	return [
		{
			severity: 'warning',
			title: 'Long queue',
			evidence: [`${pluralize(waiting, 'request')} have waited for up to ${formatDuration(longestWait)}`],
			advice:
				heldFor < longestWait
					? 'The queue has moved since these requests joined it. If it stays long, shorten the holds.'
					: 'They have all waited for this holder. Check whether its work is stuck.',
		},
	];
}

/**
 * Reports a hold that blocks a later request of its own session, by the rule of lockd why.
 * @param {import('../types').Lock} lock
 * @param {import('../types').Holder} holder
 * @returns {Finding[]}
 */
function diagnoseSelfWait({ slots, holders, waiters }, { session, mode, liveness, held_ms: age }) {
	if (liveness?.state !== 'connected') return [];
	if (slots && holders.some((other) => other.session !== session)) return [];
	// A reader blocks the first queued writer and all requests behind that writer.
	const firstBlocked = mode === 'shared' ? waiters.findIndex((w) => w.mode === 'exclusive') : 0;
	if (firstBlocked < 0) return [];
	const own = waiters.slice(firstBlocked).find((w) => w.session === session && w.waited_ms <= age && !w.candidate);
	if (!own || own.waited_ms < minSelfWait) return [];
	return [
		{
			severity: 'warning',
			title: 'Client may be waiting for itself',
			evidence: [`a request of the holder's own session has waited for ${formatDuration(own.waited_ms)}`],
			advice:
				'That is harmless if another thread or task made the request. If the hold does not end, look for ' +
				'code that requests the lock while holding it, and break the hold.',
		},
	];
}

/** @param {import('../types').Waiter} waiter */
const isStandby = (waiter) => Boolean(waiter.candidate || waiter.standby);

/**
 * Returns the number of waiters that are standbys of a job or of a healthy election. A list of locks
 * has no waiters, so all of them count as standbys if the holder is a candidate. The members of a
 * pool are marked as candidates, but its waiters are requests for any item.
 * @param {Partial<import('../types').Lock> & { waiting: number, holder?: Holder }} lock
 */
export function countStandbys({ kind, waiting, holder, holders = [], waiters = [] }) {
	const leader = holder ?? holders[0];
	const isHealthyElection = kind !== 'pool' && leader?.candidate && !leader.ended && !isFailing(leader.liveness);
	if (!isHealthyElection) return waiters.filter((waiter) => waiter.standby).length;
	return waiting - waiters.filter((waiter) => !waiter.candidate).length;
}
