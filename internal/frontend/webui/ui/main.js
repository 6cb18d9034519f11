// Starts the page: its addresses, the search, and who looks at it.

import { Refusal, hasCredential, keepCredential } from './api.js';
import { h, update, user } from './dom.js';
import { follow } from './follow.js';
import { clock, tick } from './format.js';
import { lock } from './lock.js';
import { locks } from './locks.js';
import { overview } from './overview.js';
import { sessions } from './sessions.js';

/** @param {string} id */
const element = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
const main = element('main');
const state = element('state'); // why what is shown may be old
const find = /** @type {HTMLInputElement} */ (element('find'));

let leave = new AbortController(); // the view that is shown
const failed = 'lockd'; // title of a view that could not be read
let moved = false; // by a link, since the page was opened
/** @type {ReturnType<typeof setTimeout> | undefined} */
let typing;

/**
 * Returns the view at an address: what stands behind the #.
 * @param {string} address
 */
function viewAt(address) {
	const [path, query = ''] = address.split('?');
	const given = new URLSearchParams(query);
	if (path === '/locks') return locks(given);
	if (path === '/sessions') return sessions(given);
	const name = /^\/lock\/([^/]+)$/.exec(path)?.[1];
	return name === undefined ? overview() : lock(decodeURIComponent(name));
}

/** Shows the view at the address of the page, until it changes. */
async function go() {
	leave.abort();
	const { signal } = (leave = new AbortController());
	const address = location.hash.slice(1) || '/';
	mark(address);
	main.setAttribute('aria-busy', 'true');
	document.querySelector('dialog')?.close();
	element('notice').textContent = '';
	state.textContent = '';
	let title = ''; // of what is shown
	let read = ''; // when that was
	/**
	 * @param {import('./dom.js').Child[]} parts
	 * @param {string} as
	 */
	const put = (parts, as) => {
		const nodes = parts.filter((x) => x instanceof Node);
		if (as === title) update(main, nodes);
		else show(nodes, as);
		title = as;
	};
	/** @param {Error} problem */
	const fail = (problem) => {
		if (problem instanceof Refusal && problem.status === 401) signIn(problem.message);
		else if (title && title !== failed) state.replaceChildren(`This is from ${read}. `, user(problem.message)); // it is still worth a look
		else put([h('h1', { tabindex: -1 }, 'This cannot be shown'), h('p', { class: 'refused' }, user(problem.message))], failed);
	};
	/** @type {import('./follow.js').View} */
	let view;
	try {
		view = viewAt(address);
	} catch {
		fail(new Error('The address of this page is broken.'));
		return;
	}
	await follow(view, signal, (parts) => {
		state.textContent = '';
		read = clock(new Date(), true);
		put(parts, `${view.title} · lockd`);
	}, fail);
}

/**
 * Shows another view. Whoever came by a link is taken to its beginning, whoever types a search is not.
 * @param {Node[]} nodes
 * @param {string} title
 */
function show(nodes, title) {
	main.replaceChildren(...nodes);
	main.removeAttribute('aria-busy');
	document.title = title;
	if (moved && document.activeElement !== find) {
		main.querySelector('h1')?.focus({ preventScroll: true });
		scrollTo(0, 0);
	}
}

/**
 * Marks in the head of the page where one is.
 * @param {string} address
 */
function mark(address) {
	for (const link of document.querySelectorAll('header nav a')) {
		if (address.startsWith(link.getAttribute('data-for') ?? '/ ') || link.getAttribute('href') === `#${address}`) link.setAttribute('aria-current', 'page');
		else link.removeAttribute('aria-current');
	}
	if (document.activeElement !== find) find.value = new URLSearchParams(address.split('?')[1]).get('find') ?? '';
}

/**
 * Asks who looks at the page.
 * @param {string} why
 */
function signIn(why) {
	leave.abort();
	const credential = h('input', { id: 'credential', type: 'password', autocomplete: 'current-password', required: true });
	show([h('form', {
		class: 'sign-in',
		onsubmit: (/** @type {SubmitEvent} */ e) => { e.preventDefault(); become(credential.value); },
	}, h('h1', { tabindex: -1 }, 'Who are you?'), h('p', { class: hasCredential() && 'refused' }, user(why)),
	h('label', { for: 'credential' }, 'Credential'), credential,
	h('p', { class: 'note' }, 'The text of your credential file. It is forgotten when you close this tab.'),
	h('div', { class: 'buttons' }, h('button', { type: 'submit' }, 'Sign in')))], 'Sign in · lockd');
	credential.focus();
}

/** @param {string} credential empty: nobody */
function become(credential) {
	keepCredential(credential.trim());
	element('leave').hidden = !hasCredential();
	go();
}

/** Searches for what is typed. */
function search() {
	const words = find.value;
	const address = words ? `#/locks?${new URLSearchParams({ find: words })}` : '#/locks';
	if (location.hash === address) return;
	if (location.hash.startsWith('#/locks?find=')) location.replace(address); // one step back leads out of the search
	else location.hash = address;
}

addEventListener('hashchange', () => {
	if (document.activeElement !== find) clearTimeout(typing); // a late search would lead away from the link that was clicked
	moved = true;
	go();
});
addEventListener('keydown', (e) => {
	if (e.key !== '/' || e.ctrlKey || e.metaKey || e.altKey || /** @type {Element} */ (e.target).closest('input, select, dialog')) return;
	e.preventDefault();
	find.select();
});
find.addEventListener('input', () => { clearTimeout(typing); typing = setTimeout(search, 200); });
element('search').addEventListener('submit', (e) => {
	e.preventDefault();
	clearTimeout(typing);
	search();
	main.focus();
});
element('skip').addEventListener('click', (e) => { e.preventDefault(); main.focus(); });
element('leave').addEventListener('click', () => become(''));
element('leave').hidden = !hasCredential();
setInterval(tick, 1000);
go();
