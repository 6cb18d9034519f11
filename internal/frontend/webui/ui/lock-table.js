// The table of the list of locks, with its folders.

import { findingBadge } from './attention.js';
import { clientLabel, describeContact, detail, livenessBadge, originDetails } from './client.js';
import { lockLink, missing, poolLink, treeURL, waiterCount } from './components.js';
import { countStandbys, diagnoseHolder } from './diagnosis.js';
import { h, userText } from './dom.js';
import { elapsedTime, formatDuration, formatNumber, pluralize } from './format.js';
import { renderFinished } from './outcome.js';
import { table } from './table.js';

/**
 * @typedef {import('../types').Locks} Locks
 * @typedef {import('./dom.js').Child} Child
 * @typedef {{ name: string, title?: string, badge: Child[] }} Flag A problem that the overview
 *   reports. Only the problem of a holder has a title.
 */

/**
 * @param {Locks} page
 * @param {string} prefix Common prefix to omit from the names.
 * @param {Flag[]} flags
 * @param {Map<string, number>} [standbys] Number of standbys, by lock name.
 */
export function renderLockTable(page, prefix, flags, standbys = new Map()) {
	const columns = [
		{ title: 'Name' },
		{ title: 'Status', wraps: true },
		{ title: 'Held by', wideOnly: true },
		{ title: 'Held for', numeric: true, wideOnly: true },
		{ title: 'Waiting', numeric: true },
	];
	const groupRows = (page.groups ?? []).map((group) => {
		const flagged = new Set(flags.map(({ name }) => name).filter((name) => name.startsWith(group))).size;
		const standbyCount = [...standbys].reduce((sum, [name, n]) => sum + (name.startsWith(group) ? n : 0), 0);
		const summary = `${pluralize(flagged, 'lock needs', 'locks need')} attention`;
		return {
			key: `group ${group}`,
			cells: [
				h('a', { href: treeURL(group), class: 'name group' }, userText(group.slice(prefix.length))),
				flagged > 0 && h('span', { class: 'badge warning' }, summary),
				...groupCells(page.group_totals?.[group], standbyCount),
			],
		};
	});
	const lockRows = page.locks.map((lock) => {
		const { name, holder, waiting } = lock;
		const isPool = lock.kind === 'pool';
		const standbyCount = Math.min(standbys.get(name) ?? countStandbys(lock), waiting);
		const findings = holder ? diagnoseHolder(holder, waiting - standbyCount) : [];
		const reported = flags.filter((flag) => flag.name === name && !findings.some((f) => f.title === flag.title));
		return {
			key: `lock ${name}`,
			cells: [
				isPool ? [poolLink(name, prefix), missing(' pool')] : lockLink(name, prefix),
				renderStatus(lock, findings, reported),
				isPool ? missing(pluralize(lock.held, 'member')) : renderHeldBy(lock),
				holder && elapsedTime(holder.held_ms),
				waiterCount(waiting - standbyCount, standbyCount),
			],
			details: holder && [
				detail('Message', holder.message),
				detail('Liveness', !holder.retained && describeContact(holder.liveness, holder.held_ms)),
				...originDetails(holder),
			],
		};
	});
	return table('Locks', columns, [...groupRows, ...lockRows]);
}

/**
 * Renders the problems of a lock, or the state of its holder if the holder has no problem.
 * @param {Locks['locks'][number]} lock
 * @param {import('./diagnosis.js').Finding[]} findings
 * @param {Flag[]} flags
 */
function renderStatus({ kind, holder }, findings, flags) {
	const holderBadges = [...findings.map(findingBadge), ...flags.filter((f) => f.title).flatMap((f) => f.badge)];
	const jobBadges = flags.filter((flag) => !flag.title).flatMap((flag) => [' ', ...flag.badge]);
	if (!holder) return [...holderBadges, ...jobBadges];
	if (holder.retained) {
		const left = holder.liveness?.expires_in_ms;
		const freeIn = left ? h('small', { class: 'muted' }, ` free in ${formatDuration(left)}`) : '';
		return [...holderBadges, ...(jobBadges.length > 0 ? jobBadges : renderFinished(holder)), freeIn];
	}
	const state = holderBadges.length > 0 ? holderBadges : [livenessBadge(holder.liveness)];
	const jobStatus = jobBadges.length > 0 ? [missing(' job:'), ...jobBadges] : [];
	return [...state, holder.candidate && kind !== 'pool' && missing(' leader'), ...jobStatus];
}

/**
 * Returns the cells of a folder's row after its status.
 * @param {import('../types').GroupTotals | undefined} totals
 * @param {number} standbys
 */
function groupCells(totals, standbys) {
	if (!totals) return ['', '', ''];
	const { locks, held, waiting, oldest_held_ms: oldest, partial } = totals;
	const bound = partial ? 'at least ' : '';
	const blocked = Math.max(waiting - standbys, 0);
	return [
		missing(`${bound}${pluralize(held, 'hold')} on ${pluralize(locks, 'lock')}`),
		held ? [h('small', { class: 'muted' }, partial ? 'oldest counted ' : 'oldest '), elapsedTime(oldest)] : '',
		[bound, partial && waiting === 0 && '0', waiterCount(blocked, standbys)],
	];
}

/** @param {Locks['locks'][number]} lock */
function renderHeldBy(lock) {
	if (!lock.holder) return missing(lock.held ? 'in lock-delay' : 'free');
	return [clientLabel(lock.holder), describeOccupancy(lock)];
}

/** @param {import('../types').Summary} lock */
function describeOccupancy({ slots, held }) {
	if (slots) return h('small', { class: 'muted' }, ` (${pluralize(held, 'holder')}, ${pluralize(slots, 'slot')})`);
	return held > 1 && h('small', { class: 'muted' }, ` and ${formatNumber(held - 1)} more`);
}
