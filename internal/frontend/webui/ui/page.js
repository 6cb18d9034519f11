// Displays a view, and says so whenever its data is old, incomplete or missing.

import { describeScope, isSignedOut, signInButton } from './access.js';
import { ApiError, hasCredential } from './api.js';
import { describeUnreachable } from './cluster.js';
import { emptyState } from './components.js';
import { me } from './connection.js';
import { byId, h, patchChildren, userText } from './dom.js';
import { formatTime } from './format.js';
import { restoreTables } from './table.js';

/** @typedef {import('./dom.js').Child} Child */

const main = byId('main');
let shownTitle = '';
let updatedAt = '';

/**
 * Returns a listener that displays the results of one route's loads.
 * @returns {import('./refresh.js').Listener}
 */
export function createPage() {
	let ownTitle = ''; // empty while the content of the previous route is displayed
	let hasData = false;
	let hasFailed = false;
	/** @type {(title: string, children: Child[], updatesInPlace?: boolean) => void} */
	const show = (title, children, updatesInPlace = false) => {
		const isUpdate = title === shownTitle && (updatesInPlace || title === ownTitle);
		showContent(title, children, isUpdate);
		// Text that was typed but not submitted would contradict the new URL and its results.
		if (!ownTitle) for (const form of main.querySelectorAll('form')) form.reset();
		ownTitle = title;
	};
	main.setAttribute('aria-busy', 'true');
	return {
		onLoad(view, children, unreachable) {
			hasData = true;
			hasFailed = false;
			show(view.title, children, view.updatesInPlace);
			setBanner('stale', me?.no_leader ? describeNoLeader(unreachable) : []);
			setBanner('scope', view.prefix === undefined ? [] : describeScope(view.prefix));
		},
		onDelay({ title, updatesInPlace }) {
			if (hasFailed) return;
			if (hasData) return markOutdated('Waiting for the node.');
			// Keep the form in which the user has just entered a filter.
			if (updatesInPlace && title === shownTitle && !ownTitle) return markOutdated('Loading the new selection.');
			show(title, [h('h1', { tabindex: -1 }, title), emptyState('Loading…')]);
			main.setAttribute('aria-busy', 'true');
		},
		onError(error) {
			hasFailed = true;
			const isDenied = error instanceof ApiError && error.status === 403 && me?.identity;
			hasData &&= !isDenied;
			if (hasData) return markOutdated(error.message);
			const title = isDenied ? 'Permission denied' : 'Unable to load this page';
			show(title, [
				h('h1', { tabindex: -1 }, title),
				h('p', { class: 'error' }, userText(error.message)),
				emptyState(isDenied ? signInButton('Use another credential') : 'The page keeps trying.'),
			]);
		},
	};
}

/**
 * Displays new content. After a navigation, it also scrolls to the top and focuses the heading,
 * unless the user is typing in the search box.
 * @param {string} title
 * @param {Child[]} children
 * @param {boolean} [isUpdate] Keeps the focus and the scroll position.
 */
export function showContent(title, children, isUpdate = false) {
	const content = h('div', {}, children);
	restoreTables(content);
	const focused = document.activeElement;
	if (main.classList.contains('outdated') || !isUpdate) setBanner('stale', []);
	main.classList.remove('outdated');
	main.removeAttribute('aria-busy');
	if (isUpdate) {
		patchChildren(main, [...content.children]);
		// A row that moves within its table loses the focus.
		if (focused instanceof HTMLElement && focused !== document.activeElement) {
			focused.focus({ preventScroll: true });
		}
	} else {
		setBanner('scope', []);
		main.replaceChildren(...content.children);
		if (shownTitle && focused?.id !== 'search-input') {
			main.querySelector('h1')?.focus({ preventScroll: true });
			scrollTo(0, 0);
		}
	}
	shownTitle = title;
	updatedAt = formatTime(new Date(), true);
	document.title = `${title} · lockd`;
	showUser();
}

/**
 * Keeps the content, but marks it as old until showContent is called.
 * @param {string} reason
 */
function markOutdated(reason) {
	const warning = h('strong', {}, 'This page is not current.');
	setBanner('stale', [warning, ` Last updated at ${updatedAt}. `, userText(reason)]);
	if (main.classList.contains('outdated')) return;
	main.classList.add('outdated');
	main.querySelector('h1')?.prepend(h('span', { class: 'muted' }, `As of ${updatedAt}: `));
	document.title = `Not current: ${document.title}`;
}

/** @param {string[]} unreachable */
const describeNoLeader = (unreachable) => [
	h('strong', {}, 'The cluster has no leader.'),
	unreachable.length > 0 && userText(` ${describeUnreachable(unreachable)}`),
	' This page shows the last state that reached this node, which may be out of date. ',
	'The liveness of sessions is unknown.',
];

/**
 * Sets the text above the content. It keeps unchanged text, which screen readers would announce again.
 * @param {string} id
 * @param {Child[]} children
 */
const setBanner = (id, children) => patchChildren(byId(id), [...h('p', {}, children).childNodes]);

/** Shows the cluster name and the user's identity in the header. */
function showUser() {
	patchChildren(byId('cluster-name'), me ? [userText(me.cluster_name)] : []);
	const isSignedIn = me?.identity && !isSignedOut();
	const user = isSignedIn ? ['Signed in as ', userText(me?.identity ?? '')] : me?.rules ? 'Not signed in' : '';
	patchChildren(byId('user'), user ? [h('span', {}, user)] : []);
	byId('sign-in').hidden = !isSignedOut();
	byId('sign-out').hidden = !hasCredential();
}
