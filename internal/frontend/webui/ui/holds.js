// The table of past holds.

import { blockerDetails, renderMainBlocker, waitBefore } from './blockers.js';
import { clientLabel, describeBreak, detail, originDetails } from './client.js';
import { duration, lockLink, missing, timelineLink } from './components.js';
import { formatDuration, formatTime } from './format.js';
import { describeLoss, isRunning, renderOutcome, workEnd } from './outcome.js';
import { table } from './table.js';

/**
 * @typedef {import('../types').PastHold} PastHold
 * @typedef {ReturnType<typeof import('./blockers.js').blockerFinder>} BlockerFinder
 */

/**
 * Sorts holds by their start, newest first.
 * @param {PastHold[]} holds
 */
export const newestFirst = (holds) => holds.toSorted((a, b) => b.began_ms - a.began_ms || b.token - a.token);

/**
 * @param {PastHold[]} holds
 * @param {boolean} showLock
 * @param {BlockerFinder} [findBlockers] If omitted, the table has no column for blockers.
 * @param {number} [limit] See table.
 */
export function renderHolds(holds, showLock, findBlockers, limit) {
	const columns = [
		showLock && { title: 'Lock' },
		{ title: 'Client', wideOnly: showLock },
		{ title: 'Outcome', wraps: true },
		{ title: 'Started', numeric: true },
		{ title: 'Work', numeric: true, wideOnly: true },
		{ title: 'Waited', numeric: true, wideOnly: true },
		findBlockers !== undefined && { title: 'Blocked by', wideOnly: true },
	];
	const rows = holds.map((hold) => {
		const blockers = hold.waited_ms > 0 && !hold.candidate && findBlockers?.(waitBefore(hold));
		const start = timelineLink(hold.name, hold.began_ms, hold.ended_ms, hold.began_ms - hold.waited_ms);
		return {
			key: `${hold.token} ${hold.name}`,
			cells: [
				lockLink(hold.name),
				clientLabel(hold),
				renderOutcome(hold),
				[hold.began_estimated && 'by ', start],
				renderWork(hold),
				renderWait(hold),
				blockers && renderMainBlocker(blockers),
			],
			details: [...holdDetails(hold), ...(blockers ? blockerDetails(blockers) : [])],
		};
	});
	return table('Holds', columns, rows, limit);
}

/**
 * Renders the duration of the work, without the minimum hold time.
 * @param {PastHold} hold
 */
function renderWork(hold) {
	const isKnown = hold.retained ? hold.worked_ms !== undefined : hold.how !== 'forgotten';
	if (!isKnown || (hold.began_estimated && hold.worked_at_most)) return missing('unknown');
	const bound = hold.began_estimated ? '≥ ' : hold.worked_at_most && '≤ ';
	return [bound, duration(workEnd(hold) - hold.began_ms), isRunning(hold) && ' so far'];
}

/** @param {PastHold} hold */
function renderWait({ waited_ms: waited, waited_unknown: isUnknown, candidate }) {
	if (isUnknown) return missing('unknown');
	if (!waited) return missing('none');
	return candidate ? missing('standby') : duration(waited);
}

/**
 * Returns the details of a hold that its table row omits.
 * @param {PastHold} hold
 */
function holdDetails(hold) {
	const { how, ended_ms: ended, began_ms: began } = hold;
	/** @param {string | number} time */
	const at = (time) => `at ${formatTime(new Date(time), true)}`;
	/** @type {(label: string, request: PastHold['break']) => import('./dom.js').Child} */
	const breakDetail = (label, request) =>
		request && detail(label, [`requested ${at(request.at)} `, ...describeBreak(request)]);
	const heldUntil = ended ?? hold.free_at_ms;
	const end = ended !== undefined && `${at(ended)}${how === 'forgotten' ? ' or earlier' : ''}`;
	return [
		detail('Message', hold.message),
		detail('Started', hold.began_estimated && `${at(began)} or earlier`),
		detail('Ended', end && `${end} (${describeLoss(hold) || how})`),
		detail('Held with the minimum hold', hold.retained && heldUntil && formatDuration(heldUntil - began)),
		detail('On standby for', hold.candidate && hold.waited_ms && formatDuration(hold.waited_ms)),
		breakDetail('First break', hold.first_break),
		breakDetail('Break', hold.break),
		...originDetails(hold),
		detail(hold.lease && !hold.retained ? 'Lease token' : 'Token', String(hold.token)),
		detail('Mode', hold.mode !== 'exclusive' && hold.mode),
	];
}
