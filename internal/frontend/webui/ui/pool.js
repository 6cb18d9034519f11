// The detail view of a pool: its members and items.

import { clientLabel, describeContact, detail, livenessBadge, originDetails } from './client.js';
import { emptyState, filterBar, lockLink, lockURL, missing, note, poolURL, section } from './components.js';
import { escapeInvisible, h, userText } from './dom.js';
import { elapsedTime, formatDuration, formatNumber, pluralize } from './format.js';
import { readState } from './stale.js';
import { sortKey, table } from './table.js';

/**
 * @typedef {import('../types').Pool} Pool
 * @typedef {import('../types').PoolItem} PoolItem
 * @typedef {{ state: string, member: string }} Filter An empty field matches every item.
 */

const pageSize = 200;
// Every response has all items, so the pause between reloads grows with the pool.
const pausePerItem = 0.5; // milliseconds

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
	const pageNumber = Math.max(Math.trunc(Number(params.get('page'))) || 1, 1);
	// The members are omitted if they would push the selected items off the screen.
	const showsMembers = !filter.state && !filter.member && pageNumber === 1;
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
			this.minInterval = pool.items.length * pausePerItem;
			return [
				...heading,
				h('p', { class: 'lead' }, describePool(pool)),
				note(
					`Shards move to a new member after ${formatDuration(pool.settle_ms)}. The `,
					h('a', { href: lockURL(name) }, "pool's lock"),
					' shows the waiting requests and past members.',
				),
				renderFilters(pool, filter),
				showsMembers && pool.members.length > 0 && renderMembers(pool),
				renderItems(pool, filter, pageNumber),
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
	/** @type {Parameters<typeof filterBar>[1]} */
	const links = [...severities.keys()].map((state) => [
		`${state} (${formatNumber(byState.get(state)?.length ?? 0)})`,
		poolURL(name, { state }),
		state === filter.state,
	]);
	return filterBar('Show', [['everything', poolURL(name), !filter.state && !filter.member], ...links]);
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
		total > members.length && note(`Showing the first ${formatNumber(members.length)}.`),
	);
}

/**
 * @param {Pool} pool
 * @param {Filter} filter
 * @param {number} pageNumber Counts from 1. A number past the end selects the last page.
 */
function renderItems(pool, filter, pageNumber) {
	const { state, member } = filter;
	const items = pool.items.filter(
		(item) => (!state || item.state === state) && (!member || String(item.member) === member),
	);
	const lastPage = Math.max(Math.ceil(items.length / pageSize), 1);
	const page = Math.min(pageNumber, lastPage);
	const owner = pool.members.find(({ token }) => String(token) === member);
	/** @type {(label: string, target: number, rel?: string) => Element} */
	const pageLink = (label, target, rel) =>
		h('a', { href: poolURL(pool.name, { ...filter, page: String(target) }), rel }, label);
	return section(
		'items',
		member ? ['Shards of ', owner ? clientLabel(owner) : 'a former member'] : 'Items',
		items.length > 0
			? renderItemTable(pool, items.slice((page - 1) * pageSize, page * pageSize))
			: emptyState('None.'),
		lastPage > 1 &&
			h(
				'nav',
				{ class: 'pagination', 'aria-label': 'Pages' },
				missing(`Page ${page} of ${lastPage}`),
				page > 1 && [pageLink('First page', 1), pageLink('Previous page', page - 1, 'prev')],
				page < lastPage && [pageLink('Next page', page + 1, 'next'), pageLink('Last page', lastPage)],
			),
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
