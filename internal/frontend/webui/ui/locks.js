// The paginated list of locks, either as a tree of name prefixes or as search results.

import { ApiError, getJSON, getMe } from './api.js';
import { breadcrumbs, clientLabel, emptyState, lockLink, table, treeURL } from './components.js';
import { escapeInvisible, h, userText } from './dom.js';
import { elapsedTime, formatNumber } from './format.js';

/** @typedef {import('../types').Locks} Locks */

const pageSize = 100;

// The id of a search mode appears in the page's URL, and param is the query parameter of the API.
const searchModes = [
	{ id: 'name', param: 'prefix', label: 'by name', emptyText: 'No active locks match this prefix.' },
	{ id: 'holder', param: 'held_by', label: 'by holder', emptyText: 'No locks have a matching holder.' },
	{ id: 'host', param: 'held_on', label: 'by host', emptyText: 'No locks are held on this host.' },
];
const ageFilters = /** @type {const} */ ([
	['', 'any time'],
	['10m', '10m+'],
	['1h', '1h+'],
	['24h', '1d+'],
]);

/**
 * Returns the URL of this view. Empty parameters are omitted.
 * @param {Record<string, string>} params
 */
const listURL = (params) => `#/locks?${new URLSearchParams(Object.entries(params).filter(([, value]) => value))}`;

/**
 * @param {URLSearchParams} params
 * @returns {import('./refresh.js').View}
 */
export function lockListView(params) {
	const search = params.get('find') ?? '';
	const mode = searchModes.find(({ id }) => id === params.get('by')) ?? searchModes[0];
	const prefix = search ? (mode.id === 'name' ? search : '') : (params.get('in') ?? '');
	const minAge = search ? '' : (params.get('for') ?? '');
	const after = params.get('after') ?? '';
	const filterByHolder = Boolean(minAge || (search && mode.id !== 'name'));
	/** @type {Record<string, string>} */
	const baseParams = search ? { find: search, by: mode.id } : { in: prefix, for: minAge };
	const query = {
		limit: pageSize,
		prefix: prefix || undefined,
		after: after || undefined,
		delimiter: search || filterByHolder ? undefined : '/',
		held_for: minAge || undefined,
		[mode.param]: search || prefix || undefined,
	};
	const renderEmpty = () => {
		if (search) return emptyState(mode.emptyText);
		if (minAge || prefix)
			return emptyState('No locks match. A lock is listed only while it has holders or waiters.');
		return emptyState('No locks are held. Try: ', h('code', {}, 'lockd lock demo -- sleep 60'));
	};
	return {
		title: search ? `Search: ${escapeInvisible(search)}` : prefix ? `Locks in ${escapeInvisible(prefix)}` : 'Locks',
		watch: { prefix },
		minInterval: 2000, // a list that changes constantly is hard to read
		async load(signal) {
			/** @type {Locks} */
			const page = await getJSON('locks', query, signal).catch((e) =>
				prefix ? Promise.reject(e) : listAllowedPrefixes(e),
			);
			const isEmpty = !page.locks.length && !page.groups?.length;
			return [
				h('h1', { tabindex: -1 }, search ? ['Locks: ', userText(search)] : 'Locks'),
				!search && breadcrumbs(prefix),
				search
					? filterBar(
							'Search',
							searchModes.map(({ id, label }) => [
								label,
								listURL({ find: search, by: id }),
								id === mode.id,
							]),
						)
					: filterBar(
							'Held for',
							ageFilters.map(([age, label]) => [
								label,
								listURL({ ...baseParams, for: age }),
								age === minAge,
							]),
						),
				isEmpty ? renderEmpty() : renderLockTable(page, search ? '' : prefix, filterByHolder),
				(after || page.next) &&
					h(
						'nav',
						{ class: 'pagination', 'aria-label': 'Pages' },
						after && h('a', { href: listURL(baseParams) }, 'First page'),
						page.next &&
							h('a', { href: listURL({ ...baseParams, after: page.next }), rel: 'next' }, 'Next page'),
					),
			];
		},
	};
}

/**
 * Handles a 403 response for the root of the tree by listing the prefixes that the user may read.
 * Rethrows the error if it has another status, or if there are no such prefixes.
 * @param {Error} error
 * @returns {Promise<Locks>}
 */
async function listAllowedPrefixes(error) {
	if (!(error instanceof ApiError) || error.status !== 403) throw error;
	const { may: permissions = [] } = await getMe();
	const groups = [...new Set(permissions.map((p) => p.prefix).filter(Boolean))].sort();
	if (!groups.length) throw error;
	return { locks: [], groups };
}

/**
 * @param {string} title
 * @param {[label: string, href: string, selected: boolean][]} links
 */
const filterBar = (title, links) =>
	h(
		'nav',
		{ class: 'filters', 'aria-label': title },
		h('span', {}, title),
		links.map(([label, href, selected]) => h('a', { href, 'aria-current': selected && 'true' }, label)),
	);

/**
 * @param {Locks} page
 * @param {string} prefix Common prefix to omit from the names.
 * @param {boolean} showHolder Whether the page was filtered by holder and so includes holder details.
 */
function renderLockTable(page, prefix, showHolder) {
	const columns = [
		{ title: 'Name' },
		{ title: showHolder ? 'Held by' : 'State' },
		showHolder && { title: 'Held for', numeric: true },
		{ title: 'Waiting', numeric: true },
	];
	const groupRows = (page.groups ?? []).map((name) => ({
		key: `group ${name}`,
		cells: [h('a', { href: treeURL(name), class: 'name group' }, userText(name.slice(prefix.length))), '', '', ''],
	}));
	const lockRows = page.locks.map((lock) => ({
		key: `lock ${lock.name}`,
		cells: [
			lockLink(lock.name, prefix),
			showHolder ? clientLabel({ identity: '', host: '', pid: 0, ...lock }) : describeState(lock),
			showHolder && elapsedTime(lock.held_ms ?? 0),
			lock.waiting ? h('span', { class: 'waiter-count' }, formatNumber(lock.waiting)) : '–',
		],
	}));
	return table('Locks', columns, [...groupRows, ...lockRows]);
}

/** @param {import('../types').Summary} lock */
function describeState(lock) {
	if (lock.slots) return `${formatNumber(lock.held)} of ${formatNumber(lock.slots)} slots`;
	return lock.held > 1 ? `${formatNumber(lock.held)} holders` : lock.held ? 'held' : 'free';
}
