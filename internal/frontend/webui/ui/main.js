// Entry point of the web UI: routing, search and sign-in.

import { ApiError, getMe, hasCredential, setCredential } from './api.js';
import { h, patchChildren, userText } from './dom.js';
import { formatTime, updateElapsedTimes } from './format.js';
import { historyView } from './history.js';
import { jobsView } from './jobs.js';
import { lockView } from './lock.js';
import { lockListView } from './locks.js';
import { overviewView } from './overview.js';
import { poolView } from './pool.js';
import { poolsView } from './pools.js';
import { refreshLoop } from './refresh.js';
import { sessionView } from './session.js';
import { sessionsView } from './sessions.js';
import { restoreTables } from './table.js';

/** @param {string} id */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
const main = byId('main');
const staleWarning = byId('stale');
const searchInput = /** @type {HTMLInputElement} */ (byId('search-input'));

const errorTitle = 'lockd'; // document title if a view fails to load
const noLeaderWarning =
	'The cluster has no leader. This page shows the last state that reached this node, which may be out of date. ' +
	'The liveness of sessions is unknown.';

let viewController = new AbortController(); // stops the current view
let hasNavigated = false; // whether the route has changed since the page was loaded
/** @type {ReturnType<typeof setTimeout> | undefined} */
let searchTimer;

/**
 * Returns the view for a route, which is the URL fragment without the #.
 * @param {string} route
 */
function resolveRoute(route) {
	const [path, query = ''] = route.split('?');
	const params = new URLSearchParams(query);
	if (path === '/locks') return lockListView(params);
	if (path === '/pools') return poolsView();
	if (path === '/jobs') return jobsView(params);
	if (path === '/sessions') return sessionsView(params);
	if (path === '/history') return historyView(params);
	const [, kind, id] = /^\/(lock|pool|session)\/([^/]+)$/.exec(path) ?? [];
	if (kind === 'lock') return lockView(decodeURIComponent(id), params);
	if (kind === 'pool') return poolView(decodeURIComponent(id), params);
	return kind === 'session' ? sessionView(decodeURIComponent(id)) : overviewView();
}

/** Renders the view for the current URL, and refreshes it until the URL changes. */
async function renderRoute() {
	viewController.abort();
	viewController = new AbortController();
	const { signal } = viewController;
	const route = location.hash.slice(1) || '/';
	updateHeader(route);
	main.setAttribute('aria-busy', 'true');
	document.querySelector('dialog')?.close();
	byId('notice').textContent = '';
	staleWarning.textContent = '';
	/** @type {import('./refresh.js').View | undefined} */
	let view;
	let currentTitle = '';
	let lastUpdated = '';
	/**
	 * @param {import('./dom.js').Child[]} children
	 * @param {string} title
	 */
	const render = (children, title) => {
		const content = h('div', {}, children);
		restoreTables(content);
		const nodes = [...content.children];
		if (title === currentTitle || (view?.updatesInPlace && title === document.title)) updateView(nodes);
		else replaceView(nodes, title);
		main.removeAttribute('aria-busy');
		currentTitle = title;
	};
	/** @param {Error} error */
	const onError = (error) => {
		if (error instanceof ApiError && error.status === 401) {
			showSignIn(error.message);
		} else if (currentTitle && currentTitle !== errorTitle) {
			// Keep the stale data visible.
			staleWarning.replaceChildren(`Last updated at ${lastUpdated}. `, userText(error.message));
		} else {
			const heading = h('h1', { tabindex: -1 }, 'Unable to load this page');
			render([heading, h('p', { class: 'error' }, userText(error.message))], errorTitle);
		}
	};
	try {
		view = resolveRoute(route);
	} catch (e) {
		onError(e instanceof URIError ? new Error('The URL is invalid.') : /** @type {Error} */ (e));
		return;
	}
	const title = `${view.title} · lockd`;
	/** @type {(children: import('./dom.js').Child[], isStale: boolean) => void} */
	const onLoad = (children, isStale) => {
		// Rewriting an unchanged status would make screen readers announce it again.
		const warning = isStale ? noLeaderWarning : '';
		if (staleWarning.textContent !== warning) staleWarning.textContent = warning;
		lastUpdated = formatTime(new Date(), true);
		render(children, title);
		showContext();
	};
	await refreshLoop(view, signal, onLoad, onError);
}

/**
 * Updates the content of the page in place.
 * @param {Node[]} nodes
 */
function updateView(nodes) {
	const focused = document.activeElement;
	patchChildren(main, nodes);
	// A row that moves within its table loses the focus.
	if (focused instanceof HTMLElement && focused !== document.activeElement) focused.focus({ preventScroll: true });
}

/**
 * Replaces the content of the page. After a navigation, it also scrolls to the top and focuses the
 * heading, unless the user is typing in the search box.
 * @param {Node[]} nodes
 * @param {string} title
 */
function replaceView(nodes, title) {
	main.replaceChildren(...nodes);
	main.removeAttribute('aria-busy');
	document.title = title;
	if (hasNavigated && document.activeElement !== searchInput) {
		main.querySelector('h1')?.focus({ preventScroll: true });
		scrollTo(0, 0);
	}
}

/** Shows the cluster name and the user's identity in the header. */
async function showContext() {
	const me = await getMe().catch(() => undefined); // the view reports errors
	patchChildren(byId('cluster-name'), me ? [userText(me.cluster_name)] : []);
	const isSignedIn = me?.identity && me.identity !== 'anonymous';
	const user = isSignedIn ? ['Signed in as ', userText(me.identity)] : me?.rules ? 'Not signed in' : '';
	patchChildren(byId('user'), user ? [h('span', {}, user)] : []);
}

/**
 * Highlights the navigation link for a route, and copies the route's search text to the search box.
 * @param {string} route
 */
function updateHeader(route) {
	for (const link of document.querySelectorAll('header nav a')) {
		const prefix = link.getAttribute('data-route-prefix') ?? '/ ';
		if (route.startsWith(prefix) || link.getAttribute('href') === `#${route}`)
			link.setAttribute('aria-current', 'page');
		else link.removeAttribute('aria-current');
	}
	if (document.activeElement !== searchInput) {
		searchInput.value = new URLSearchParams(route.split('?')[1]).get('find') ?? '';
	}
}

/**
 * Shows the sign-in form.
 * @param {string} reason The server's authentication error.
 */
function showSignIn(reason) {
	viewController.abort();
	const credential = h('input', {
		id: 'credential',
		type: 'password',
		autocomplete: 'current-password',
		required: true,
	});
	/** @param {SubmitEvent} e */
	const onsubmit = (e) => {
		e.preventDefault();
		switchUser(credential.value);
	};
	const form = h(
		'form',
		{ class: 'sign-in', onsubmit },
		h('h1', { tabindex: -1 }, 'Sign in'),
		h('p', { class: hasCredential() && 'error' }, userText(reason)),
		h('label', { for: 'credential' }, 'Credential'),
		credential,
		h(
			'p',
			{ class: 'note' },
			'Paste the contents of your credential file, such as admin.credential from lockd setup. ',
			'It is stored until you close this tab.',
		),
		h('div', { class: 'buttons' }, h('button', { type: 'submit' }, 'Sign in')),
	);
	replaceView([form], 'Sign in · lockd');
	credential.focus();
}

/**
 * Reloads the view with another credential. An empty string signs the user out.
 * @param {string} credential
 */
function switchUser(credential) {
	setCredential(credential.trim());
	byId('sign-out').hidden = !hasCredential();
	showContext();
	renderRoute();
}

/** Navigates to the results for the text in the search box. */
function search() {
	const text = searchInput.value;
	const hash = text ? `#/locks?${new URLSearchParams({ find: text })}` : '#/locks';
	if (location.hash === hash) return;
	// Successive searches share one history entry, so that Back returns to the page before them.
	if (location.hash.startsWith('#/locks?find=')) location.replace(hash);
	else location.hash = hash;
}

addEventListener('hashchange', () => {
	// Cancel a pending search, which would navigate away from the link that the user has clicked.
	if (document.activeElement !== searchInput) clearTimeout(searchTimer);
	hasNavigated = true;
	renderRoute();
});
addEventListener('keydown', (e) => {
	if (e.key !== '/' || e.ctrlKey || e.metaKey || e.altKey) return;
	if (/** @type {Element} */ (e.target).closest('input, select, dialog')) return;
	e.preventDefault();
	searchInput.select();
});
searchInput.addEventListener('input', () => {
	clearTimeout(searchTimer);
	searchTimer = setTimeout(search, 200);
});
byId('search').addEventListener('submit', (e) => {
	e.preventDefault();
	clearTimeout(searchTimer);
	search();
	main.focus();
});
byId('skip').addEventListener('click', (e) => {
	e.preventDefault();
	main.focus();
});
byId('sign-out').addEventListener('click', () => switchUser(''));
byId('sign-out').hidden = !hasCredential();
setInterval(updateElapsedTimes, 1000);
renderRoute();
