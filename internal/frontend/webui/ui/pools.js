// The list of pools.

import { emptyList, missing, poolLink, viewURL, waiterCount } from './components.js';
import { readState } from './connection.js';
import { filterForm, paginateArray } from './controls.js';
import { minLongQueue } from './diagnosis.js';
import { h } from './dom.js';
import { formatNumber } from './format.js';
import { sortKey, table } from './table.js';

/** @typedef {import('../types').PoolStatus} PoolStatus */

/**
 * @param {AbortSignal} signal
 * @returns {Promise<PoolStatus[]>}
 */
export const loadPools = async (signal) => (await readState('pools', {}, signal)).pools;

/**
 * @param {URLSearchParams} params
 * @returns {import('./refresh.js').View}
 */
export function poolsView(params) {
	const filter = params.get('filter') ?? '';
	const fields = [{ id: 'filter-text', label: 'Name contains', value: filter }];
	/** @param {PoolStatus[]} pools */
	const renderList = (pools) => {
		if (pools.length > 0) return renderPools(pools);
		if (filter) return emptyList('matching pools', '', 'No pools match.');
		return emptyList('pools', '', 'No pools are defined. Try: ', h('code', {}, 'lockd pool set NAME --count 8'));
	};
	return {
		title: 'Pools',
		prefix: '',
		updatesInPlace: !params.has('page'),
		async load(signal) {
			const all = await loadPools(signal);
			const pools = all.filter(({ name }) => name.toLowerCase().includes(filter.toLowerCase()));
			pools.sort((a, b) => +poolNeedsAttention(b) - +poolNeedsAttention(a));
			return [
				h('h1', { tabindex: -1 }, 'Pools'),
				(all.length > 0 || filter) && filterForm(fields, ([text]) => viewURL('/pools', { filter: text })),
				...paginateArray(pools, params, renderList, (page) => viewURL('/pools', { filter, page })),
			];
		},
	};
}

/**
 * Returns the number of shards without an owner. A pool without members has no shards.
 * @param {PoolStatus} pool
 */
const countUnowned = ({ member_count: members, free, delayed }) => (members > 0 ? free + delayed : 0);

/** @param {PoolStatus} pool */
export const poolNeedsAttention = (pool) => pool.overdue > 0 || countUnowned(pool) > 0 || pool.waiting >= minLongQueue;

/**
 * Renders a badge for each reason that a pool has not settled.
 * @param {PoolStatus} pool
 * @param {number} [failingMembers] Only the response for a single pool has their liveness.
 */
export function renderPoolStatus(pool, failingMembers = 0) {
	/** @type {(count: number, severity: string, label: string) => Element | false} */
	const badge = (count, severity, label) =>
		count > 0 && h('span', { class: `badge ${severity}` }, `${formatNumber(count)} ${label}`);
	const badges = [
		badge(failingMembers, 'critical', 'disconnected or unresponsive'),
		badge(pool.overdue, 'critical', 'overdue'),
		badge(countUnowned(pool), 'warning', 'unowned'),
		pool.waiting >= minLongQueue && badge(pool.waiting, 'warning', 'waiting'),
		badge(pool.moving - pool.overdue, 'neutral', 'moving'),
	];
	if (badges.some(Boolean)) return badges;
	return pool.member_count > 0 ? h('span', { class: 'badge healthy' }, 'all owned') : missing('no members');
}

/**
 * @param {PoolStatus[]} pools
 * @param {number} [limit] See table.
 */
export function renderPools(pools, limit) {
	const columns = [
		{ title: 'Pool' },
		{ title: 'Status', wraps: true },
		{ title: 'Items', numeric: true },
		{ title: 'Free', numeric: true, wideOnly: true },
		{ title: 'Members', numeric: true, wideOnly: true },
		{ title: 'Waiting', numeric: true, wideOnly: true },
	];
	const rows = pools.map((pool) => ({
		key: `pool ${pool.name}`,
		cells: [
			poolLink(pool.name),
			renderPoolStatus(pool),
			...[pool.size, pool.free, pool.member_count].map((n) => sortKey(n, formatNumber(n))),
			waiterCount(pool.waiting),
		],
	}));
	return table('Pools', columns, rows, limit);
}
