// The paginated list of locks, either as a tree of name prefixes or as search results.

import { findingBadge, findProblems, loadTop } from './attention.js';
import { breadcrumbs, emptyList, emptyState, historyURL, lockURL, note, viewURL } from './components.js';
import { readState } from './connection.js';
import { filterBar, paginateAfter } from './controls.js';
import { escapeInvisible, h, userText } from './dom.js';
import { failingJobsLoader, renderJobStatus } from './jobs.js';
import { renderLockTable } from './lock-table.js';

/** @typedef {import('../types').Locks} Locks */

const pageSize = 100;
// Folders hide the liveness of holders, so up to this many locks are listed without them.
const maxFlatLocks = 30;

// The number of failing jobs that a page marks.
const maxFailingJobs = 1000;

// The id of a search mode appears in the page's URL, and param is the query parameter of the API.
export const searchModes = [
	{ id: 'name', param: 'search', label: 'by name', emptyText: 'No active lock has this text in its name.' },
	{ id: 'prefix', param: 'prefix', label: 'by prefix', emptyText: 'No active locks match this prefix.' },
	{ id: 'holder', param: 'held_by', label: 'by holder', emptyText: 'No locks have a matching holder.' },
	{ id: 'host', param: 'held_on', label: 'by host', emptyText: 'No locks are held on this host.' },
];
/** @type {[string, string][]} */
const ageFilters = [
	['', 'any time'],
	['10m', '10m+'],
	['1h', '1h+'],
	['24h', '1d+'],
];

/** @param {Record<string, string>} params */
const listURL = (params) => viewURL('/locks', params);

/**
 * @param {URLSearchParams} params
 * @returns {import('./refresh.js').View}
 */
export function lockListView(params) {
	const search = params.get('find') ?? '';
	const mode = searchModes.find(({ id }) => id === params.get('by')) ?? searchModes[0];
	const prefix = search ? (mode.id === 'prefix' ? search : '') : (params.get('in') ?? '');
	const minAge = search ? '' : (params.get('for') ?? '');
	const after = params.get('after') ?? '';
	const isTree = !search && !minAge;
	/** @type {Record<string, string>} */
	const baseParams = search ? { find: search, by: mode.id } : { in: prefix, for: minAge };
	const query = {
		limit: pageSize,
		prefix: prefix || undefined,
		after: after || undefined,
		delimiter: isTree ? '/' : undefined,
		totals: isTree ? 'true' : undefined,
		held_for: minAge || undefined,
		...(search && { [mode.param]: search }),
	};
	const loadFailingJobs = failingJobsLoader({
		prefix: prefix || undefined,
		after: after || undefined,
		limit: maxFailingJobs,
	});
	const renderHistoryLinks = () =>
		note(
			'Locks that are no longer in use: ',
			h(
				'a',
				{ href: historyURL({ prefix, contains: mode.id === 'name' ? search : '', since: search && '7d' }) },
				'search the history',
			),
			search && !search.endsWith('/') && ' or ',
			search && !search.endsWith('/') && h('a', { href: lockURL(search) }, 'open ', userText(search)),
			'.',
		);
	const renderEmpty = () => {
		if (after) return emptyState('No further locks.');
		if (search) return emptyList('matching locks', prefix, mode.emptyText);
		const noMatch = 'No locks match. A lock is listed only while it has holders or waiters.';
		if (minAge || prefix) return emptyList('matching locks', prefix, noMatch);
		return emptyList('locks', '', 'No locks are held. Try: ', h('code', {}, 'lockd lock demo -- sleep 60'));
	};
	const renderFilters = () => {
		if (!search) return filterBar('Held for', ageFilters, minAge, (age) => listURL({ ...baseParams, for: age }));
		/** @type {[string, string][]} */
		const modes = searchModes.map(({ id, label }) => [id, label]);
		return filterBar('Search', modes, mode.id, (by) => listURL({ find: search, by }));
	};
	return {
		title: search ? `Search: ${escapeInvisible(search)}` : prefix ? `Locks in ${escapeInvisible(prefix)}` : 'Locks',
		prefix,
		watch: { prefix },
		minInterval: 2000, // a list that changes constantly is hard to read
		async load(signal) {
			// The list is useful even if these checks fail.
			const checks = Promise.all([
				findProblems(loadTop(signal), signal, prefix).catch(() => undefined),
				loadFailingJobs(signal).catch(() => undefined),
			]);
			/** @type {Locks} */
			let page = await readState('locks', query, signal);
			if (!after && hasOnlySmallFolders(page)) {
				/** @type {Locks} */
				const flat = await readState('locks', { limit: maxFlatLocks, prefix: query.prefix }, signal);
				if (!flat.next) page = flat;
			}
			const [holders, jobs] = await checks;
			const findings = holders?.problems ?? [];
			const failing = jobs?.jobs ?? [];
			const flags = [
				...findings.map((p) => ({ name: p.lock.name, title: p.title, badge: [findingBadge(p)] })),
				...failing.map((job) => ({ name: job.name, badge: renderJobStatus(job) })),
			];
			if (isTree) page = withFreeLocks(page, failing, prefix, after);
			const isEmpty = !page.locks.length && !page.groups?.length;
			const content = isEmpty
				? renderEmpty()
				: renderLockTable(page, search ? '' : prefix, flags, holders?.standbys);
			return [
				h('h1', { tabindex: -1 }, search ? ['Locks: ', userText(search)] : 'Locks'),
				!search && breadcrumbs(prefix),
				renderFilters(),
				...paginateAfter(content, after, page.next, (cursor) => listURL({ ...baseParams, after: cursor })),
				!(holders && jobs) && note('The check for problems has failed, so some may not be marked.'),
				holders?.isPartial &&
					Boolean(page.groups?.length) &&
					note('There are too many locks to check all of them, so a folder may hide further problems.'),
				(!search || mode.id === 'name' || mode.id === 'prefix') && renderHistoryLinks(),
			];
		},
	};
}

/**
 * Reports whether a page has folders, and at most maxFlatLocks locks including those in the folders.
 * @param {Locks} page
 */
function hasOnlySmallFolders({ locks, groups = [], group_totals: totals, next }) {
	const count = groups.reduce((sum, name) => sum + (totals?.[name]?.locks ?? Infinity), locks.length);
	return groups.length > 0 && !next && count <= maxFlatLocks;
}

/**
 * Adds the locks that belong on a page but are missing from it because they are free.
 * @param {Locks} page
 * @param {{ name: string }[]} wanted
 * @param {string} prefix
 * @param {string} after Start of the page.
 * @returns {Locks}
 */
function withFreeLocks(page, wanted, prefix, after) {
	const free = [...new Set(wanted.map(({ name }) => name))]
		.filter((name) => name.startsWith(prefix) && name > after && (!page.next || name <= page.next))
		.filter((name) => !page.locks.some((lock) => lock.name === name))
		.filter((name) => !page.groups?.some((group) => name.startsWith(group)))
		.map((name) => ({ name, held: 0, waiting: 0, newest_token: 0 }));
	return { ...page, locks: [...page.locks, ...free].sort((a, b) => (a.name < b.name ? -1 : 1)) };
}
