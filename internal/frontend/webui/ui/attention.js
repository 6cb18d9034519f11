// Finds the holders that need attention, and renders their section of the overview.

import { checkSeesAll } from './access.js';
import { fetchJSON, lockRequest } from './api.js';
import { clientLabel, detail, isFailing } from './client.js';
import { emptyList, lockLink, note, waiterCount } from './components.js';
import { me, readState } from './connection.js';
import { countStandbys, diagnoseHolder, diagnoseLock, diagnoseQueue } from './diagnosis.js';
import { h } from './dom.js';
import { elapsedTime } from './format.js';
import { table } from './table.js';

/** @typedef {{ name: string, kind?: string, waiting: number, holder?: import('../types').ListedHolder }} ListedLock */

// These limits make the cost of the section independent of the number of locks.
export const maxContendedLocks = 200;
const maxListedLocks = 500; // locks whose oldest holder is checked
const maxInspectedLocks = 8; // locks for which all holders and the typical hold time are checked
const maxListedSessions = 1000;
const maxInspectedSessions = 8; // failing sessions whose holds are read
const maxHoldsPerSession = 20;
const visibleRows = 10;

/**
 * @param {AbortSignal} signal
 * @returns {Promise<import('../types').Top>}
 */
export async function loadTop(signal) {
	checkSeesAll();
	return fetchJSON('top', { limit: maxContendedLocks }, { signal });
}

/**
 * Checks the holders of the first locks by name, of the contended locks, and of failing sessions.
 * @param {Promise<import('../types').Top>} top
 * @param {AbortSignal} signal
 * @param {string} [prefix] Selects the locks to check.
 */
export async function findProblems(top, signal, prefix = '') {
	/** @type {[import('../types').Locks, import('../types').Top | undefined]} */
	const [page, contention] = await Promise.all([
		readState('locks', { limit: maxListedLocks, prefix: prefix || undefined }, signal),
		top.catch(() => undefined), // it needs more permissions, and has its own section
	]);
	const queued = new Map(contention?.locks.filter((lock) => lock.waiting).map((lock) => [lock.name, lock]));
	const failing = page.next ? await findFailingHolders(signal).catch(() => []) : []; // as for top
	/** A later source describes a lock in more detail. @type {ListedLock[]} */
	const sources = [
		...queued.values().map((lock) => ({ ...lock, holder: lock.held_ms ? lock : undefined })),
		...failing.map((lock) => ({ ...lock, waiting: queued.get(lock.name)?.waiting ?? 0 })),
		...page.locks,
	];
	const listed = [...new Map(sources.map((lock) => [lock.name, lock])).values()]
		.filter((lock) => lock.name.startsWith(prefix))
		.sort(bySuspicion);
	/** @type {import('../types').Lock[]} */
	const inspected = await Promise.all(
		listed.slice(0, maxInspectedLocks).map(({ name }) => readState(...lockRequest(name, 'get'), signal)),
	);
	const others = listed.slice(maxInspectedLocks);
	const problems = [
		...inspected.flatMap((lock) => diagnoseLock(lock).map((finding) => ({ ...finding, lock }))),
		...others.flatMap((lock) => diagnoseListed(lock, queued.get(lock.name)?.longest_ms ?? 0)),
	];
	problems.sort(
		(a, b) => +(b.severity === 'critical') - +(a.severity === 'critical') || b.lock.waiting - a.lock.waiting,
	);
	const standbys = new Map([...inspected, ...others].map((lock) => [lock.name, countStandbys(lock)]));
	return { problems, standbys, isPartial: Boolean(page.next) };
}

/** @param {ListedLock} lock */
const countBlocked = (lock) => lock.waiting - countStandbys(lock);

/**
 * Orders locks by the length of their queue, and then by how long their holder has worked.
 * @param {ListedLock} a
 * @param {ListedLock} b
 */
function bySuspicion(a, b) {
	/** @param {ListedLock} lock */
	const workTime = ({ holder }) => (holder && !holder.candidate && !holder.retained ? holder.held_ms : 0);
	return countBlocked(b) - countBlocked(a) || workTime(b) - workTime(a);
}

/**
 * @param {ListedLock} lock
 * @param {number} longestWait Of recent requests other than standbys, in milliseconds.
 */
function diagnoseListed(lock, longestWait) {
	const { holder } = lock;
	if (!holder || holder.retained) return [];
	let findings = diagnoseHolder(holder, countBlocked(lock));
	if (findings.length === 0 && lock.kind !== 'pool') {
		findings = diagnoseQueue(countBlocked(lock), Math.min(longestWait, holder.held_ms), holder.held_ms);
	}
	return findings.map((finding) => ({ ...finding, holder, lock }));
}

/**
 * Returns locks that are held by disconnected or unresponsive sessions.
 * @param {AbortSignal} signal
 */
async function findFailingHolders(signal) {
	checkSeesAll();
	/** @type {import('../types').Sessions} */
	const { sessions } = await readState('sessions', { limit: maxListedSessions }, signal);
	const failing = sessions.filter((session) => isFailing(session.liveness)).slice(0, maxInspectedSessions);
	/** @type {PromiseSettledResult<import('../types').SessionDetail>[]} */
	const results = await Promise.allSettled(
		failing.map(({ id }) => readState(`sessions/${encodeURIComponent(id)}`, {}, signal)),
	);
	// A session can expire after it was listed.
	const details = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
	return details.flatMap((session) =>
		session.holds.slice(0, maxHoldsPerSession).flatMap(({ names, held_ms }) => {
			const holder = { ...session, session: session.id, held_ms };
			return names.map((name) => ({ name, holder }));
		}),
	);
}

/** @param {import('./diagnosis.js').Finding} finding */
export const findingBadge = ({ severity, title }) => h('span', { class: `badge ${severity}` }, title);

/** @param {Awaited<ReturnType<typeof findProblems>>} result */
export function renderProblems({ problems, standbys, isPartial }) {
	const columns = [
		{ title: 'Lock' },
		{ title: 'Problem', wraps: true },
		{ title: 'Held by', wideOnly: true },
		{ title: 'Held for', numeric: true, wideOnly: true },
		{ title: 'Waiting', numeric: true, wideOnly: true },
	];
	const rows = problems.map((problem) => {
		const { lock, holder, title, evidence, advice } = problem;
		const standbyCount = standbys.get(lock.name) ?? 0;
		return {
			key: `${title.replace(/\d.*/, '')} ${lock.name}`, // a count in the title can change
			cells: [
				lockLink(lock.name),
				[findingBadge(problem), h('small', { class: 'muted' }, ' ', evidence)],
				clientLabel(holder),
				elapsedTime(holder.held_ms),
				waiterCount(lock.waiting - standbyCount, standbyCount),
			],
			details: [detail('Advice', advice)],
		};
	});
	let emptyText = isPartial ? 'None among the locks that were checked.' : 'None found.';
	if (me?.no_leader) emptyText = 'Unknown, because only a leader tracks whether holders are alive.';
	return [
		rows.length > 0
			? table('Holders that need attention', columns, rows, visibleRows)
			: emptyList('holders that need attention', '', emptyText),
		isPartial &&
			note(
				`Only the first ${maxListedLocks} locks, the contended locks and some failing sessions were checked. `,
				'View ',
				h('a', { href: '#/locks?for=10m' }, 'all long holds'),
				' or ',
				h('a', { href: '#/sessions' }, 'all sessions'),
				'.',
			),
	];
}
