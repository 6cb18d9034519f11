// The list of pools.

import { emptyState, note, poolLink, waiterCount } from './components.js';
import { h } from './dom.js';
import { formatNumber } from './format.js';
import { readState } from './stale.js';
import { sortKey, table } from './table.js';

/** @typedef {import('../types').PoolStatus} PoolStatus */

const maxRows = 1000;

/** @returns {import('./refresh.js').View} */
export const poolsView = () => ({
	title: 'Pools',
	async load(signal) {
		/** @type {{ pools: PoolStatus[] }} */
		const { pools } = await readState('pools', {}, signal);
		const problemsFirst = pools.toSorted((a, b) => +hasProblem(b) - +hasProblem(a));
		return [
			h('h1', { tabindex: -1 }, 'Pools'),
			pools.length > 0
				? renderPools(problemsFirst.slice(0, maxRows))
				: emptyState('No pools are defined. Try: ', h('code', {}, 'lockd pool set NAME --count 8')),
			pools.length > maxRows &&
				note(
					`Showing ${formatNumber(maxRows)} of ${formatNumber(pools.length)}. Find the others in `,
					h('a', { href: '#/locks' }, 'Locks'),
					'.',
				),
		];
	},
});

/**
 * Returns the number of shards without an owner. A pool without members has no shards.
 * @param {PoolStatus} pool
 */
const countUnowned = ({ member_count: members, free, delayed }) => (members > 0 ? free + delayed : 0);

/** @param {PoolStatus} pool */
const hasProblem = (pool) => pool.overdue > 0 || countUnowned(pool) > 0;

/**
 * Renders a badge for each reason that a pool has not settled.
 * @param {PoolStatus} pool
 */
function renderStatus(pool) {
	/** @type {(count: number, severity: string, label: string) => Element | false} */
	const badge = (count, severity, label) =>
		count > 0 && h('span', { class: `badge ${severity}` }, `${formatNumber(count)} ${label}`);
	const badges = [
		badge(pool.overdue, 'critical', 'overdue'),
		badge(countUnowned(pool), 'warning', 'unowned'),
		badge(pool.moving - pool.overdue, 'neutral', 'moving'),
	];
	if (badges.some(Boolean)) return badges;
	return pool.member_count > 0 && h('span', { class: 'badge healthy' }, 'all owned');
}

/** @param {PoolStatus[]} pools */
function renderPools(pools) {
	const columns = [
		{ title: 'Pool' },
		{ title: 'Status' },
		{ title: 'Items', numeric: true },
		{ title: 'Free', numeric: true, wideOnly: true },
		{ title: 'Members', numeric: true, wideOnly: true },
		{ title: 'Waiting', numeric: true, wideOnly: true },
	];
	const rows = pools.map((pool) => ({
		key: `pool ${pool.name}`,
		cells: [
			poolLink(pool.name),
			renderStatus(pool),
			...[pool.size, pool.free, pool.member_count].map((n) => sortKey(n, formatNumber(n))),
			waiterCount(pool.waiting),
		],
	}));
	return table('Pools', columns, rows);
}
