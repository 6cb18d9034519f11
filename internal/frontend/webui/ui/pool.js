// The detail view of a pool: its members and items.

import { clientLabel, describeContact, detail, isFailing, livenessBadge, originDetails } from './client.js';
import { emptyState, lockLink, lockURL, missing, note, poolURL, renderOmitted, section } from './components.js';
import { readState } from './connection.js';
import { filterBar, paginateArray } from './controls.js';
import { escapeInvisible, h, userText } from './dom.js';
import { elapsedTime, formatDuration, formatNumber, pluralize } from './format.js';
import { renderPoolStatus } from './pools.js';
import { sortKey, table } from './table.js';

/**
 * @typedef {import('../types').Pool} Pool
 * @typedef {import('../types').PoolItem} PoolItem
 * @typedef {{ state: string, member: string }} Filter An empty field matches every item.
 */

// Every response has all items, so the pause between reloads grows with the pool.
const pausePerItem = 0.5; // milliseconds
const maxPause = 4_000;

/** The severity of each item state, in the order of the filters. @type {Map<string, string>} */
const severities = new Map([
	['held', 'healthy'],
	['free', 'neutral'],
	['moving', 'neutral'],
	['overdue', 'critical'],
	['delayed', 'warning'],
]);

/**
 * @param {string} name
 * @param {URLSearchParams} params
 * @returns {import('./refresh.js').View}
 */
export function poolView(name, params) {
	const filter = { state: params.get('state') ?? '', member: params.get('member') ?? '' };
	// The members are omitted if they would push the selected items off the screen.
	const showsMembers = !filter.state && !filter.member && !(Number(params.get('page')) > 1);
	return {
		title: `Pool ${escapeInvisible(name)}`,
		maxInterval: 2_000,
		async load(signal) {
			/** @type {Pool | undefined} */
			const pool = await readState('pools:get', { name }, signal).catch((e) =>
				e.status === 404 ? undefined : Promise.reject(e),
			);
			const heading = [
				h('nav', { class: 'breadcrumbs', 'aria-label': 'Path' }, h('a', { href: '#/pools' }, 'All pools')),
				h('h1', { tabindex: -1, class: name.length > 80 && 'long' }, userText(name)),
			];
			if (!pool) return [...heading, h('p', { class: 'lead' }, 'This pool was deleted or does not exist.')];
			const failing = pool.members.filter((member) => isFailing(member.liveness));
			this.minInterval = Math.min(pool.items.length * pausePerItem, maxPause);
			return [
				...heading,
				h('p', { class: 'lead' }, describePool(pool)),
				h('p', {}, 'Status: ', renderPoolStatus(pool, failing.length)),
				note(
					`Shards move to a new member after ${formatDuration(pool.settle_ms)}. The `,
					h('a', { href: lockURL(name) }, "pool's lock"),
					' shows the waiting requests and past members.',
				),
				renderFilters(pool, filter),
				showsMembers && pool.members.length > 0 && renderMembers(pool),
				renderItems(pool, filter, params),
			];
		},
	};
}

/** @param {import('../types').PoolStatus} pool */
export const describePool = ({ size, member_count: members, waiting }) =>
	`${pluralize(size, 'item')}, ${pluralize(members, 'member')} and ${pluralize(waiting, 'waiting request')}.`;

/**
 * @param {Pool} pool
 * @param {Filter} filter
 */
function renderFilters({ name, items }, filter) {
	const byState = Map.groupBy(items, (item) => item.state);
	/** @type {[string, string][]} */
	const states = [...severities.keys()].map((state) => [
		state,
		`${state} (${formatNumber(byState.get(state)?.length ?? 0)})`,
	]);
	const current = filter.member ? `${filter.state} shards of one member`.trim() : filter.state;
	/** @param {string} state */
	const urlFor = (state) => poolURL(name, state === current ? filter : { state });
	return filterBar('Show', [['', 'everything'], ...states], current, urlFor);
}

/** @param {Pool} pool */
function renderMembers({ name, members, member_count: total }) {
	const columns = [
		{ title: 'Client' },
		{ title: 'Status' },
		members.some((member) => member.value || member.value_base64) && { title: 'Value', wideOnly: true },
		{ title: 'Member for', numeric: true, wideOnly: true },
		{ title: 'Shards', numeric: true },
	];
	const rows = members.map((member) => {
		const { token, liveness, value, value_base64: encoded, shards = 0 } = member;
		return {
			key: `member ${token}`,
			cells: [
				clientLabel(member),
				livenessBadge(liveness),
				encoded ? [userText(encoded), missing(' base64')] : userText(value ?? ''),
				elapsedTime(member.held_ms),
				sortKey(shards, h('a', { href: poolURL(name, { member: String(token) }) }, formatNumber(shards))),
			],
			details: [
				detail('Liveness', describeContact(liveness)),
				detail('Token', String(token)),
				...originDetails(member),
			],
		};
	});
	return section(
		'members',
		'Members',
		table('Members', columns, rows),
		renderOmitted(members.length, total),
	);
}

/**
 * @param {Pool} pool
 * @param {Filter} filter
 * @param {URLSearchParams} params
 */
function renderItems(pool, filter, params) {
	const { state, member } = filter;
	const items = pool.items.filter(
		(item) => (!state || item.state === state) && (!member || String(item.member) === member),
	);
	const owner = pool.members.find(({ token }) => String(token) === member);
	/** @param {PoolItem[]} listed */
	const renderList = (listed) => (listed.length > 0 ? renderItemTable(pool, listed) : emptyState('None.'));
	return section(
		'items',
		member ? ['Shards of ', owner ? clientLabel(owner) : 'a former member'] : 'Items',
		paginateArray(items, params, renderList, (page) => poolURL(pool.name, { ...filter, page })),
	);
}

/**
 * @param {Pool} pool
 * @param {PoolItem[]} items
 */
function renderItemTable({ name: pool, members }, items) {
	const columns = [
		{ title: 'Item' },
		{ title: 'State' },
		{ title: 'Held by' },
		{ title: 'Token', numeric: true, wideOnly: true },
	];
	const sessions = new Map(members.map(({ token, session }) => [token, session]));
	const rows = items.map(({ name, state, token, identity = '', host = '', pid = 0, member = 0 }) => ({
		key: `item ${name}`,
		cells: [
			lockLink(`${pool}/${name}`, `${pool}/`),
			h('span', { class: `badge ${severities.get(state) ?? 'neutral'}` }, userText(state)),
			token && clientLabel({ identity, host, pid, session: sessions.get(member) }),
			token && String(token),
		],
	}));
	return table('Items', columns, rows);
}
