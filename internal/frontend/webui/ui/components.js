// Components that are shared between views.

import { h, userText } from './dom.js';

/** @typedef {import('./dom.js').Child} Child */

/**
 * @typedef {object} Column
 * @property {string} title
 * @property {boolean} [numeric] Aligns the column to the right.
 * @property {boolean} [wideOnly] Hides the column on narrow screens.
 * @property {boolean} [hideTitle] Exposes the title to screen readers only.
 */

/**
 * Renders a table. The first cell of each row is the row's header. If a column is false, it is
 * omitted together with its cells.
 * @param {string} label Accessible name of the table.
 * @param {(Column | false)[]} columns
 * @param {{ key: string, cells: (Child | Child[])[] }[]} rows
 */
export function table(label, columns, rows) {
	/** @param {number} i */
	const classFor = (i) => {
		const column = columns[i] || { title: '' };
		return [column.numeric && 'numeric', column.wideOnly && 'wide-only'].filter(Boolean).join(' ') || null;
	};
	/** @type {(column: Column | false, i: number) => Child} */
	const renderHeader = (column, i) => {
		if (!column) return false;
		const title = column.hideTitle ? h('span', { class: 'sr-only' }, column.title) : column.title;
		return h('th', { scope: 'col', class: classFor(i) }, title);
	};
	/** @type {(cell: Child | Child[], i: number) => Child} */
	const renderCell = (cell, i) => {
		if (!columns[i]) return false;
		return i === 0 ? h('th', { scope: 'row', class: classFor(i) }, cell) : h('td', { class: classFor(i) }, cell);
	};
	const head = h('tr', {}, columns.map(renderHeader));
	const body = rows.map(({ key, cells }) => h('tr', { 'data-key': key }, cells.map(renderCell)));
	return h('table', { 'aria-label': label }, h('thead', {}, head), h('tbody', {}, body));
}

/** @param {string} name */
const lockURL = (name) => `#/lock/${encodeURIComponent(name)}`;

/**
 * Renders a link to a lock.
 * @param {string} name
 * @param {string} [prefix] Common prefix to omit from the link text.
 */
export const lockLink = (name, prefix = '') =>
	h('a', { href: lockURL(name), class: 'name' }, userText(name.slice(prefix.length) || name));

/** @param {string} prefix Name prefix that ends with a slash. */
export const treeURL = (prefix) => `#/locks?${new URLSearchParams({ in: prefix })}`;

/**
 * Renders a link to each level of a name prefix. Renders nothing for the root.
 * @param {string} prefix Name prefix that ends with a slash, or '' for the root.
 */
export function breadcrumbs(prefix) {
	const segments = prefix.split('/').slice(0, -1);
	const links = segments.flatMap((segment, i) => [
		' / ',
		h('a', { href: treeURL(segments.slice(0, i + 1).join('/') + '/') }, userText(segment || '/')),
	]);
	return (
		segments.length > 0 &&
		h('nav', { class: 'breadcrumbs', 'aria-label': 'Path' }, h('a', { href: '#/locks' }, 'All locks'), links)
	);
}

/**
 * Renders a client's identity, followed by its host and PID unless the identity includes the host.
 * @param {import('../types').ClientInfo} client
 */
export const clientLabel = ({ identity, host, pid }) =>
	h(
		'span',
		{ class: 'client' },
		userText(identity || 'unnamed client'),
		host && !identity.includes(host) && h('small', {}, ' on ', userText(host), pid ? `, pid ${pid}` : ''),
	);

/** @param {...Child} children */
export const emptyState = (...children) => h('p', { class: 'empty' }, children);

/**
 * Renders a section from a pending response. If access is denied, it renders the error instead of
 * throwing it, because the user may still be allowed to see the other sections.
 * @template T
 * @param {Promise<T>} response
 * @param {(data: T) => Child | Child[]} render
 * @param {boolean} [hideError] Renders nothing if access is denied. Use it if another section
 *   already shows the same error.
 * @returns {Promise<Child[]>}
 */
export async function renderIfAllowed(response, render, hideError = false) {
	try {
		return [render(await response)].flat();
	} catch (e) {
		const { status, message } = /** @type {import('./api.js').ApiError} */ (e);
		if (status !== 403) throw e;
		return hideError ? [] : [emptyState(userText(message))];
	}
}
