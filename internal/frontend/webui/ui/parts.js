// Parts that several views have.

import { h, user } from './dom.js';

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {{ title: string, number?: boolean, wide?: boolean, plain?: boolean }} Column wide: not on a narrow screen; plain: its cells say what they are */

/**
 * @param {string} label what the table shows
 * @param {(Column | false)[]} columns
 * @param {{ key: string, cells: (Child | Child[])[] }[]} rows the first cell of each is its head; false leaves out a cell whose column is left out
 */
export function table(label, columns, rows) {
	/** @param {number} i */
	const look = (i) => {
		const column = columns[i] || { title: '' };
		return [column.number && 'number', column.wide && 'wide'].filter(Boolean).join(' ') || null;
	};
	return h('table', { 'aria-label': label },
		h('thead', {}, h('tr', {}, columns.map((c, i) => c && h('th', { scope: 'col', class: look(i) }, c.plain ? h('span', { class: 'hidden' }, c.title) : c.title)))),
		h('tbody', {}, rows.map(({ key, cells }) => h('tr', { 'data-key': key }, cells.map((cell, i) => columns[i]
			&& (i ? h('td', { class: look(i) }, cell) : h('th', { scope: 'row', class: look(i) }, cell)))))));
}

/** @param {string} name */
export const lockAddress = (name) => `#/lock/${encodeURIComponent(name)}`;

/**
 * A link to a lock.
 * @param {string} name
 * @param {string} [without] what all names around it begin with
 */
export const lockLink = (name, without = '') => h('a', { href: lockAddress(name), class: 'name' }, user(name.slice(without.length) || name));

/** @param {string} prefix of names, up to a slash */
export const treeAddress = (prefix) => `#/locks?${new URLSearchParams({ in: prefix })}`;

/**
 * Leads up the tree in which a lock is.
 * @param {string} prefix up to a slash; empty: the root, from where nothing leads up
 */
export function path(prefix) {
	const parts = prefix.split('/').slice(0, -1);
	return parts.length > 0 && h('nav', { class: 'path', 'aria-label': 'Path' }, h('a', { href: '#/locks' }, 'all'),
		parts.flatMap((name, i) => [' / ', h('a', { href: treeAddress(parts.slice(0, i + 1).join('/') + '/') }, user(name || '/'))]));
}

/** @param {import('../shapes').Person} who */
export const person = (who) => h('span', { class: 'person' }, user(who.identity || 'somebody'),
	who.host && !who.identity.includes(who.host) && h('small', {}, ' on ', user(who.host), who.pid ? `, pid ${who.pid}` : ''));

/** @param {...Child} words */
export const empty = (...words) => h('p', { class: 'empty' }, words);

/** @param {string} line a command */
export const command = (line) => h('code', {}, line);

/**
 * Shows a part, or why it is refused: who may not see one thing may see another.
 * @template T
 * @param {Promise<T>} asked
 * @param {(answer: T) => Child | Child[]} show
 * @param {boolean} [silent] a refusal is not told, as another part tells it
 * @returns {Promise<Child[]>}
 */
export async function part(asked, show, silent = false) {
	try {
		return [show(await asked)].flat();
	} catch (e) {
		const { status, message } = /** @type {import('./api.js').Refusal} */ (e);
		if (status !== 403) throw e;
		return silent ? [] : [h('p', { class: 'empty' }, user(message))];
	}
}
