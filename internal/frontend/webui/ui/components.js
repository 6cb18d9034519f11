// Components that are shared between views.

import { serverNow } from './api.js';
import { h, userText } from './dom.js';
import { elapsedTime, formatDuration, formatNumber, formatTime, pluralize } from './format.js';
import { periodAround } from './period.js';
import { sortKey } from './table.js';

/** @typedef {import('./dom.js').Child} Child */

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

/**
 * @param {string} name
 * @param {Record<string, string>} [params]
 */
export const poolURL = (name, params = {}) => viewURL(`/pool/${encodeURIComponent(name)}`, params);

/** @param {Record<string, string>} params */
export const historyURL = (params) => viewURL('/history', params);

/**
 * Renders a link to a lock.
 * @param {string} name
 * @param {string} [prefix] Common prefix to omit from the link text.
 */
export const lockLink = (name, prefix = '') =>
	h('a', { href: lockURL(name), class: 'name' }, userText(name.slice(prefix.length) || name));

/**
 * Renders a link to a pool.
 * @param {string} name
 * @param {string} [prefix] Common prefix to omit from the link text.
 */
export const poolLink = (name, prefix = '') =>
	h('a', { href: poolURL(name), class: 'name' }, userText(name.slice(prefix.length) || name));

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

/**
 * Renders the length of a queue. The standbys of an election are not contention.
 * @param {number} count Number of waiters, without the standbys.
 * @param {number} [standbys]
 */
export const waiterCount = (count, standbys = 0) =>
	sortKey(
		count,
		count > 0 && h('span', { class: 'waiter-count' }, formatNumber(count)),
		standbys > 0 && h('small', { class: 'muted' }, count > 0 && ' and ', pluralize(standbys, 'standby')),
	);

/** @param {number} ms */
export const duration = (ms) => sortKey(ms, formatDuration(ms));

/** @param {number} time In Unix milliseconds. */
export const timeAgo = (time) => [elapsedTime(serverNow() - time), ' ago'];

/**
 * Renders a placeholder for a value.
 * @param {string} text
 */
export const missing = (text) => h('span', { class: 'muted' }, text);

/**
 * Renders a start time that links to the lock's timeline around an interval.
 * @param {string} name
 * @param {number} start
 * @param {number} [to]
 * @param {number} [from] Start of the interval, if it is earlier.
 */
export function timelineLink(name, start, to = serverNow(), from = start) {
	const href = lockURL(name, periodAround({ from, to }));
	return h('a', { class: 'time', href, 'data-sort': start }, formatTime(new Date(start), true));
}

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
