// The section of the overview that lists holders that need attention.

import { lockRequest } from './api.js';
import { clientLabel } from './client.js';
import { emptyState, lockLink, note, section, table, waiterCount } from './components.js';
import { diagnoseHolder, diagnoseLock } from './diagnosis.js';
import { h } from './dom.js';
import { elapsedTime, formatNumber, pluralize } from './format.js';
import { readState } from './stale.js';

// These limits make the cost of the section independent of the number of locks.
const maxListedLocks = 500; // locks whose oldest holder is checked
const maxInspectedLocks = 8; // locks for which all holders and the typical hold time are checked
const maxRows = 10;

/**
 * Checks the holders of the first locks by name, and of the most contended locks.
 * @param {Promise<string[]>} contended Names of contended locks, most contended first.
 * @param {AbortSignal} signal
 */
export async function findProblems(contended, signal) {
	/** @type {import('../types').Locks} */
	const page = await readState('locks', { limit: maxListedLocks }, signal);
	const suspects = page.locks
		.toSorted((a, b) => b.waiting - a.waiting || (b.holder?.held_ms ?? 0) - (a.holder?.held_ms ?? 0))
		.map((lock) => lock.name);
	const names = [...new Set([...(await contended), ...suspects])].slice(0, maxInspectedLocks);
	/** @type {import('../types').Lock[]} */
	const inspected = await Promise.all(names.map((name) => readState(...lockRequest(name, 'get'), signal)));
	const problems = [
		...inspected.flatMap((lock) => diagnoseLock(lock).map((finding) => ({ ...finding, lock }))),
		...page.locks.flatMap(({ holder, ...lock }) =>
			holder && !names.includes(lock.name)
				? diagnoseHolder(holder, lock.waiting).map((finding) => ({ ...finding, holder, lock }))
				: [],
		),
	];
	problems.sort(
		(a, b) => +(b.severity === 'critical') - +(a.severity === 'critical') || b.lock.waiting - a.lock.waiting,
	);
	return { problems, isPartial: Boolean(page.next) };
}

/**
 * Returns a phrase such as "2 holders need attention", or '' if none does.
 * @param {Awaited<ReturnType<typeof findProblems>>} result
 */
export function summarizeProblems({ problems, isPartial }) {
	const count = new Set(problems.map((problem) => problem.holder)).size;
	if (count === 0) return '';
	return `${isPartial ? 'at least ' : ''}${pluralize(count, 'holder needs', 'holders need')} attention`;
}

/** @param {Awaited<ReturnType<typeof findProblems>>} result */
export function renderProblems({ problems, isPartial }) {
	const columns = [
		{ title: 'Lock' },
		{ title: 'Problem' },
		{ title: 'Held by' },
		{ title: 'Held for', numeric: true },
		{ title: 'Waiting', numeric: true },
	];
	const rows = problems.slice(0, maxRows).map(({ lock, holder, severity, title, evidence }, i) => ({
		key: `${i} ${lock.name}`,
		cells: [
			lockLink(lock.name),
			[h('span', { class: `badge ${severity}` }, title), h('small', { class: 'detail' }, evidence)],
			clientLabel(holder),
			elapsedTime(holder.held_ms),
			waiterCount(lock.waiting),
		],
	}));
	return section(
		'attention',
		'Holders that need attention',
		rows.length > 0 ? table('Holders that need attention', columns, rows, 'stacked') : emptyState('None found.'),
		problems.length > maxRows && note(`Showing ${maxRows} of ${formatNumber(problems.length)}.`),
		isPartial &&
			note(
				`Only the first ${maxListedLocks} locks and the most contended locks were checked. `,
				h('a', { href: '#/sessions' }, 'View the liveness of all sessions'),
			),
	);
}
