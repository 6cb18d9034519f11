// Components that are shared between views.

import { canSee, isSignedOut, signInButton } from './access.js';
import { ApiError, serverNow } from './api.js';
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

/** @param {...(Child | Child[])} children */
export const note = (...children) => h('p', { class: 'note' }, ...children);

/** @param {...Child} children */
export const emptyState = (...children) => h('p', { class: 'empty' }, children);

/**
 * Says that the node has returned only the first holders, waiters or members of a lock.
 * @param {number} shown
 * @param {number} total
 */
export const renderOmitted = (shown, total) =>
	total > shown &&
	note(
		`Showing the first ${formatNumber(shown)} of ${formatNumber(total)}. `,
		h('a', { href: '#/sessions' }, 'Find the others by their sessions'),
	);

/**
 * Renders the message for a list without entries. It claims that there are none only if the user
 * may see all of them.
 * @param {string} noun What the list contains, in the plural.
 * @param {string} prefix Name prefix of the locks that the list covers.
 * @param {...Child} message
 */
export function emptyList(noun, prefix, ...message) {
	if (canSee(prefix)) return emptyState(...message);
	if (isSignedOut()) return emptyState(signInButton(), ` to see ${noun}. None are visible without signing in.`);
	return emptyState(`No ${noun} are visible to you. Your permissions cover only some names.`);
}

/**
 * Renders part of a view from a response, which is undefined while it is loading. If the node
 * rejects the request, it renders the error instead of throwing it, because the rest of the view
 * may still be available. An unreachable node affects the whole view, so that error is thrown.
 * @template T
 * @param {Promise<T | undefined>} response
 * @param {(data: T) => Child | Child[]} render
 * @returns {Promise<Child[]>}
 */
export async function renderOrError(response, render) {
	try {
		const data = await response;
		return data === undefined ? [emptyState('Loading…')] : [render(data)].flat();
	} catch (e) {
		if (!(e instanceof ApiError)) throw e;
		if (e.status === 401) return [emptyState(signInButton(), ' to see this.')];
		return [h('p', { class: e.status === 403 ? 'empty' : 'empty error' }, 'Not available: ', userText(e.message))];
	}
}

/**
 * Renders a section whose content comes from a response; see renderOrError.
 * @template T
 * @param {string} id
 * @param {Child | Child[]} heading
 * @param {Promise<T | undefined>} response
 * @param {(data: T) => Child | Child[]} render
 */
export const loadSection = async (id, heading, response, render) =>
	section(id, heading, await renderOrError(response, render));
