// All locks, a page at a time: as a tree by prefix, or those that were searched for.

import { Refusal, ask, me } from './api.js';
import { h, plain, user } from './dom.js';
import { lasting, number } from './format.js';
import { command, empty, lockLink, path, person, table, treeAddress } from './parts.js';

/** @typedef {import('../shapes').Locks} Locks */

const limit = 100;

// What one can search by, and how the API calls it.
const searches = /** @type {const} */ ([
	['name', 'prefix', 'by name', 'No lock in use has a name that begins so.'], ['holder', 'held_by', 'by holder', 'Nobody whose name contains this holds a lock.'],
	['host', 'held_on', 'by host', 'Nobody holds a lock from a host with this name.'],
]);
const ages = /** @type {const} */ ([['', 'any time'], ['10m', '10m+'], ['1h', '1h+'], ['24h', '1d+']]);

/** @param {Record<string, string>} given */
const address = (given) => `#/locks?${new URLSearchParams(Object.entries(given).filter(([, value]) => value))}`;

/**
 * @param {URLSearchParams} given
 * @returns {import('./follow.js').View}
 */
export function locks(given) {
	const words = given.get('find') ?? '';
	const by = searches.find(([name]) => name === given.get('by')) ?? searches[0];
	const prefix = words ? (by[0] === 'name' ? words : '') : (given.get('in') ?? '');
	const older = words ? '' : (given.get('for') ?? '');
	const after = given.get('after') ?? '';
	const selected = Boolean(older || (words && by[0] !== 'name'));
	/** @type {Record<string, string>} */
	const here = words ? { find: words, by: by[0] } : { in: prefix, for: older };
	return {
		title: words ? `Search: ${plain(words)}` : prefix ? `Locks in ${plain(prefix)}` : 'Locks',
		watch: { prefix },
		least: 2000, // a list that never rests cannot be read
		async load(signal) {
			/** @type {Locks} */
			const found = await ask('locks', {
				limit, prefix: prefix || undefined, after: after || undefined, delimiter: words || selected ? undefined : '/', held_for: older || undefined,
				[by[1]]: words || prefix || undefined,
			}, signal).catch((e) => (prefix ? Promise.reject(e) : allowed(e)));
			const none = !found.locks.length && !found.groups?.length;
			return [
				h('h1', { tabindex: -1 }, words ? ['Locks: ', user(words)] : 'Locks'),
				!words && path(prefix),
				words ? choice('Search', searches.map(([name, , title]) => [title, address({ find: words, by: name }), name === by[0]]))
					: choice('Held for', ages.map(([age, title]) => [title, address({ ...here, for: age }), age === older])),
				none ? nothing(words ? by[3] : older || prefix ? 'No lock is like that now. Locks are listed while somebody holds them or waits for them.' : '') : list(found, words ? '' : prefix, selected),
				(after || found.next) && h('nav', { class: 'pages', 'aria-label': 'Pages' },
					after && h('a', { href: address(here) }, 'First page'), found.next && h('a', { href: address({ ...here, after: found.next }), rel: 'next' }, 'Next page')),
			];
		},
	};
}

/**
 * Returns the parts of the tree that somebody may see who may not see all of it.
 * @param {Error} problem
 * @returns {Promise<Locks>}
 */
async function allowed(problem) {
	if (!(problem instanceof Refusal) || problem.status !== 403) throw problem;
	const { may = [] } = await me();
	const groups = [...new Set(may.map((m) => m.prefix).filter(Boolean))].sort();
	if (!groups.length) throw problem;
	return { locks: [], groups };
}

/**
 * @param {string} title
 * @param {[title: string, address: string, chosen: boolean][]} links
 */
const choice = (title, links) => h('nav', { class: 'choice', 'aria-label': title }, h('span', {}, title),
	links.map(([text, href, chosen]) => h('a', { href, 'aria-current': chosen && 'true' }, text)));

/**
 * @param {Locks} found
 * @param {string} prefix
 * @param {boolean} selected by their holders, of whom is told then
 */
function list(found, prefix, selected) {
	const groups = (found.groups ?? []).map((name) => ({
		key: `group ${name}`, cells: [h('a', { href: treeAddress(name), class: 'name group' }, user(name.slice(prefix.length))), '', '', ''],
	}));
	return table('Locks', [{ title: 'Name' }, selected ? { title: 'Held by' } : { title: 'State' }, selected && { title: 'For', number: true }, { title: 'Waiting', number: true }], [
		...groups,
		...found.locks.map((l) => ({
			key: `lock ${l.name}`,
			cells: [
				lockLink(l.name, prefix), selected ? person({ identity: '', host: '', pid: 0, ...l }) : held(l), selected && lasting(l.held_ms ?? 0),
				l.waiting ? h('span', { class: 'waits' }, number(l.waiting)) : '–',
			],
		})),
	]);
}

/** @param {import('../shapes').Summary} l */
function held(l) {
	if (l.slots) return `${number(l.held)} of ${number(l.slots)} slots`;
	return l.held > 1 ? `held by ${number(l.held)}` : l.held ? 'held' : 'free';
}

/** @param {string} why empty: there is no lock at all */
const nothing = (why) => (why ? empty(why) : empty('Nobody holds a lock. Try: ', command('lockd lock demo -- sleep 60')));
