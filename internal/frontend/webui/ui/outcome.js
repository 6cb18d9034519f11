// Classification and rendering of the way in which the work under a hold ended.

import { serverNow } from './api.js';
import { h, userText } from './dom.js';
import { formatTime } from './format.js';

/**
 * @typedef {import('../types').PastHold} PastHold
 * @typedef {import('../types').Result} Result
 */

/** @type {Record<string, string | undefined>} */
const severities = { succeeded: 'healthy', failed: 'critical', interrupted: 'interrupted' };

/** @param {string | undefined} reason An end reason. */
export const isLoss = (reason) => reason === 'expired' || reason === 'broken' || reason === 'forgotten';

/** @param {PastHold} hold */
export const isRunning = (hold) => hold.ended_ms === undefined && !hold.retained;

/**
 * Reports whether a hold is that of an election leader that was stopped and resigned, which is the
 * normal end of a term.
 * @param {PastHold} hold
 */
export const isStoppedLeader = (hold) => Boolean(hold.candidate) && hold.outcome === 'interrupted' && !isLoss(hold.how);

/**
 * Returns the time at which the holder stopped, in Unix milliseconds. It is an upper bound if the
 * duration of the work is unknown, and the current time for a running hold.
 * @param {PastHold} hold
 */
export const workEnd = (hold) =>
	hold.retained && hold.worked_ms !== undefined ? hold.began_ms + hold.worked_ms : (hold.ended_ms ?? serverNow());

/**
 * Returns a phrase such as "failed, exit code 3", or '' if the outcome is unknown.
 * @param {Result} result
 */
export function describeResult({ outcome = '', exit_code: code }) {
	const isImplied = code === undefined || (outcome === 'succeeded' && code === 0);
	return isImplied ? outcome : `${outcome}, exit code ${code}`;
}

/** @param {Result} result */
const resultBadge = (result) =>
	h('span', { class: `badge ${severities[result.outcome ?? ''] ?? 'neutral'}` }, userText(describeResult(result)));

/**
 * Returns a phrase such as "expired, holder disconnected" if the hold was lost, or else ''.
 * @param {PastHold} hold
 */
export const describeLoss = ({ how, holder_state: state }) =>
	isLoss(how) ? `${how}${state ? `, holder ${state}` : ''}` : '';

/**
 * Renders the outcome of a hold, followed by the circumstances. Without an outcome, it renders the
 * end reason.
 * @param {PastHold} hold
 */
export function renderOutcome(hold) {
	const { outcome, message, free_at_ms: freeAt } = hold;
	const remarks = [
		outcome && describeLoss(hold),
		hold.break && `break by ${hold.break.by}${hold.break.reason && `: “${hold.break.reason}”`}`,
		freeAt && `free at ${formatTime(new Date(freeAt), true)}`,
		message && `“${message}”`,
	].filter(Boolean);
	const remark = remarks.length > 0 && h('small', { class: 'muted' }, ' ', userText(remarks.join(', ')));
	return [outcomeBadge(hold), remark];
}

/** @param {PastHold} hold */
function outcomeBadge(hold) {
	if (isStoppedLeader(hold)) return h('span', { class: 'badge neutral' }, 'leader stopped');
	if (hold.outcome) return resultBadge(hold);
	const text = hold.how ?? (hold.retained ? 'finished' : 'still held');
	return h('span', { class: `badge ${isLoss(hold.how) ? 'critical' : 'neutral'}` }, userText(text));
}

/**
 * Renders the state of a current holder that has stopped, and whose hold remains only for its
 * minimum hold time or a delayed release.
 * @param {Result & { retained?: string }} holder
 */
export const renderFinished = (holder) => [
	userText(isLoss(holder.retained) ? String(holder.retained) : 'finished'),
	holder.outcome && ': ',
	holder.outcome && resultBadge(holder),
];
