// Entry point of the web UI, which maps URLs to views.

import { ApiError } from './api.js';
import { byId, h } from './dom.js';
import { updateElapsedTimes } from './format.js';
import { historyView } from './history.js';
import { jobsView } from './jobs.js';
import { lockView } from './lock.js';
import { lockListView } from './locks.js';
import { overviewView } from './overview.js';
import { createPage } from './page.js';
import { poolView } from './pool.js';
import { poolsView } from './pools.js';
import { refreshLoop } from './refresh.js';
import { syncSearch } from './search.js';
import { sessionView } from './session.js';
import { sessionsView } from './sessions.js';
import { showSignIn, signOut } from './sign-in.js';

/** @typedef {import('./refresh.js').View} View */

let routeController = new AbortController(); // stops the current view

/** @type {View} */
const unknownView = {
	title: 'Page not found',
	load: async () => [h('h1', { tabindex: -1 }, 'Page not found'), h('p', {}, 'The URL is invalid.')],
};

/**
 * @param {string} path The part of the URL fragment before its query.
 * @param {URLSearchParams} params
 * @returns {View}
 */
function createView(path, params) {
	if (path === '/') return overviewView();
	if (path === '/locks') return lockListView(params);
	if (path === '/pools') return poolsView(params);
	if (path === '/jobs') return jobsView(params);
	if (path === '/sessions') return sessionsView(params);
	if (path === '/history') return historyView(params);
	const [, kind, id] = /^\/(lock|pool|session)\/(.+)$/.exec(path) ?? [];
	try {
		if (kind === 'lock') return lockView(decodeURIComponent(id), params);
		if (kind === 'pool') return poolView(decodeURIComponent(id), params);
		if (kind === 'session') return sessionView(decodeURIComponent(id));
	} catch (e) {
		if (!(e instanceof URIError)) throw e;
	}
	return unknownView;
}

/** Renders the view for the current URL, and refreshes it until the URL changes. */
function renderRoute() {
	routeController.abort();
	routeController = new AbortController();
	const [path, query] = (location.hash.slice(1) || '/').split(/\?(.*)/);
	const params = new URLSearchParams(query);
	highlightLink(path);
	syncSearch(params);
	document.querySelector('dialog')?.close();
	byId('notice').textContent = '';
	const page = createPage();
	/** @param {Error} error */
	const onError = (error) =>
		error instanceof ApiError && error.status === 401 ? requestSignIn(error.message) : page.onError(error);
	refreshLoop(createView(path, params), routeController.signal, { ...page, onError });
}

/** @param {string} path */
function highlightLink(path) {
	for (const link of document.querySelectorAll('header nav a')) {
		const prefix = link.getAttribute('data-route-prefix');
		link.ariaCurrent = (prefix ? path.startsWith(prefix) : path === '/') ? 'page' : null;
	}
}

/** @param {string} [denial] */
function requestSignIn(denial) {
	routeController.abort();
	document.querySelector('dialog')?.close();
	showSignIn(renderRoute, denial);
}

addEventListener('hashchange', renderRoute);
addEventListener('click', (e) => {
	const target = /** @type {Element} */ (e.target);
	if (target.closest('[data-sign-in]')) requestSignIn();
	// A link to the current URL causes no navigation, but must also discard edits or leave the form.
	else if (target.closest('a:not(#skip)')?.getAttribute('href') === (location.hash || '#/')) renderRoute();
});
byId('skip').addEventListener('click', (e) => {
	e.preventDefault();
	byId('main').focus();
});
byId('sign-out').addEventListener('click', () => {
	signOut();
	renderRoute();
});
setInterval(updateElapsedTimes, 1000);
renderRoute();
