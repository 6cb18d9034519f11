// Components that are shared between views.

import { h, userText } from './dom.js';
import { formatNumber } from './format.js';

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
 * @param {'stacked'} [layout] On narrow screens, shows each row as a list of labeled values.
 */
export function table(label, columns, rows, layout) {
	const headerIndex = columns.findIndex(Boolean);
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
		const column = columns[i];
		if (!column) return false;
		if (i === headerIndex) return h('th', { scope: 'row', class: classFor(i) }, cell);
		return h('td', { class: classFor(i), 'data-label': layout && !column.hideTitle && column.title }, cell);
	};
	const head = h('tr', {}, columns.map(renderHeader));
	const body = rows.map(({ key, cells }) => h('tr', { 'data-key': key }, cells.map(renderCell)));
	return h('table', { class: layout, 'aria-label': label }, h('thead', {}, head), h('tbody', {}, body));
}

/**
 * Returns the URL of a view. Empty parameters are omitted.
 * @param {string} path
 * @param {Record<string, string>} params
 */
export function viewURL(path, params) {
	const query = new URLSearchParams(Object.entries(params).filter(([, value]) => value));
	return query.size ? `#${path}?${query}` : `#${path}`;
}

/**
 * @param {string} name
 * @param {Record<string, string>} [params]
 */
export const lockURL = (name, params = {}) => viewURL(`/lock/${encodeURIComponent(name)}`, params);

/** @param {Record<string, string>} params */
export const historyURL = (params) => viewURL('/history', params);

/**
 * Renders a link to a lock.
 * @param {string} name
 * @param {string} [prefix] Common prefix to omit from the link text.
 */
export const lockLink = (name, prefix = '') =>
	h('a', { href: lockURL(name), class: 'name' }, userText(name.slice(prefix.length) || name));

/** @param {string[]} names */
export const lockLinks = (names) => names.flatMap((name, i) => [i > 0 && ', ', lockLink(name)]);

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
 * @param {string} id
 * @param {Child | Child[]} heading
 * @param {...(Child | Child[])} children
 */
export const section = (id, heading, ...children) =>
	h('section', { 'aria-labelledby': id, 'data-key': id }, h('h2', { id }, heading), ...children);

/**
 * @param {string} title
 * @param {[label: string, href: string, selected: boolean][]} links
 */
export const filterBar = (title, links) =>
	h(
		'nav',
		{ class: 'filters', 'aria-label': title },
		h('span', {}, title),
		links.map(([label, href, selected]) => h('a', { href, 'aria-current': selected && 'true' }, label)),
	);

/**
 * Renders an input with its label.
 * @param {string} label
 * @param {import('./dom.js').Props & { id: string }} props
 */
export const field = (label, props) => h('div', {}, h('label', { for: props.id }, label), h('input', props));

/** @param {number} count */
export const waiterCount = (count) => (count ? h('span', { class: 'waiter-count' }, formatNumber(count)) : '');

/** @param {...Child} children */
export const note = (...children) => h('p', { class: 'note' }, children);

/** @param {...Child} children */
export const emptyState = (...children) => h('p', { class: 'empty' }, children);

/**
 * Renders part of a view from a pending response. If the API rejects the request, it renders the
 * error instead of throwing it, because the rest of the view may still be available. A missing
 * credential and a network failure affect the whole view, so those errors are thrown.
 * @template T
 * @param {Promise<T>} response
 * @param {(data: T) => Child | Child[]} render
 * @param {boolean} [hideDenial] Renders nothing if access is denied. Use it if another section
 *   already shows the same error.
 * @returns {Promise<Child[]>}
 */
export async function renderOrError(response, render, hideDenial = false) {
	try {
		return [render(await response)].flat();
	} catch (e) {
		const { status, message } = /** @type {import('./api.js').ApiError} */ (e);
		if (status === undefined || status === 401) throw e;
		return hideDenial && status === 403 ? [] : [emptyState(userText(message))];
	}
}
