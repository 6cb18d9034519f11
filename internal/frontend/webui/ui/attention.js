// Finds the holders that need attention, and renders their section of the overview.

import { lockRequest } from './api.js';
import { clientLabel, detail } from './client.js';
import { emptyState, lockLink, note, section, waiterCount } from './components.js';
import { countStandbys, diagnoseHolder, diagnoseLock } from './diagnosis.js';
import { h } from './dom.js';
import { elapsedTime, formatNumber } from './format.js';
import { readState } from './stale.js';
import { table } from './table.js';

// These limits make the cost of the section independent of the number of locks.
const maxListedLocks = 500; // locks whose oldest holder is checked
const maxInspectedLocks = 8; // locks for which all holders and the typical hold time are checked
const maxRows = 10;

/**
 * Checks the holders of the first locks by name, and of the most contended locks.
 * @param {Promise<import('../types').Top | undefined>} top The most contended locks.
 * @param {AbortSignal} signal
 */
export async function findProblems(top, signal) {
	const contended = top.then(
		(result) => result?.locks.filter((lock) => lock.waiting).map((lock) => lock.name) ?? [],
		() => [], // the contention section reports the error
	);
	/** @type {import('../types').Locks} */
	const page = await readState('locks', { limit: maxListedLocks }, signal);
	/** @param {Parameters<typeof countStandbys>[0]} lock */
	const blocked = (lock) => lock.waiting - countStandbys(lock);
	/** @param {import('../types').Locks['locks'][number]} lock */
	const workTime = ({ holder }) => (holder && !holder.candidate ? holder.held_ms : 0);
	const suspects = page.locks
		.filter(({ holder, held }) => held > 1 || !holder?.retained)
		.sort((a, b) => blocked(b) - blocked(a) || workTime(b) - workTime(a))
		.map((lock) => lock.name);
	const names = [...new Set([...(await contended), ...suspects])].slice(0, maxInspectedLocks);
	/** @type {import('../types').Lock[]} */
	const inspected = await Promise.all(names.map((name) => readState(...lockRequest(name, 'get'), signal)));
	const others = page.locks.filter((lock) => !names.includes(lock.name));
	const problems = [
		...inspected.flatMap((lock) => diagnoseLock(lock).map((finding) => ({ ...finding, lock }))),
		...others.flatMap((lock) => {
			const { holder } = lock;
			return holder ? diagnoseHolder(holder, blocked(lock)).map((finding) => ({ ...finding, holder, lock })) : [];
		}),
	];
	problems.sort(
		(a, b) => +(b.severity === 'critical') - +(a.severity === 'critical') || b.lock.waiting - a.lock.waiting,
	);
	const standbys = new Map([...inspected, ...others].map((lock) => [lock.name, countStandbys(lock)]));
	return { problems, standbys, isPartial: Boolean(page.next) };
}

/** @param {import('./diagnosis.js').Finding} finding */
export const findingBadge = ({ severity, title }) => h('span', { class: `badge ${severity}` }, title);

/** @param {Awaited<ReturnType<typeof findProblems>>} result */
export function renderProblems({ problems, standbys, isPartial }) {
	const columns = [
		{ title: 'Lock' },
		{ title: 'Problem' },
		{ title: 'Held by', wideOnly: true },
		{ title: 'Held for', numeric: true, wideOnly: true },
		{ title: 'Waiting', numeric: true, wideOnly: true },
	];
	const rows = problems.slice(0, maxRows).map((problem) => {
		const { lock, holder, title, evidence, advice } = problem;
		const standbyCount = standbys.get(lock.name) ?? 0;
		return {
			key: `${title.replace(/\d.*/, '')} ${lock.name}`, // a count in the title can change
			cells: [
				lockLink(lock.name),
				findingBadge(problem),
				clientLabel(holder),
				elapsedTime(holder.held_ms),
				waiterCount(lock.waiting - standbyCount, standbyCount),
			],
			details: [evidence.length > 0 && detail('Evidence', evidence), detail('Advice', advice)],
		};
	});
	return section(
		'attention',
		'Holders that need attention',
		rows.length > 0 ? table('Holders that need attention', columns, rows) : emptyState('None found.'),
		problems.length > maxRows && note(`Showing ${maxRows} of ${formatNumber(problems.length)}.`),
		isPartial &&
			note(
				`Only the first ${maxListedLocks} locks and the most contended locks were checked. `,
				h('a', { href: '#/sessions' }, 'View the liveness of all sessions'),
			),
	);
}
