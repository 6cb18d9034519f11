// The search box in the header.

import { viewURL } from './components.js';
import { byId } from './dom.js';
import { searchModes } from './locks.js';

const input = /** @type {HTMLInputElement} */ (byId('search-input'));
const typingPause = 200; // in milliseconds

let mode = ''; // the search mode in the URL
let requestedHash = ''; // the URL to which the box has just navigated
/** @type {ReturnType<typeof setTimeout> | undefined} */
let timer;

/**
 * Makes the search box match a new URL.
 * @param {URLSearchParams} params
 */
export function syncSearch(params) {
	const selected = searchModes.find(({ id }) => id === params.get('by'));
	mode = selected?.id ?? '';
	input.placeholder = `Find a lock ${selected?.label ?? ''}`.trim();
	input.ariaLabel = input.placeholder;
	// If the box has caused the navigation, the user may have typed more in the meantime.
	if (location.hash !== requestedHash) {
		clearTimeout(timer);
		input.value = params.get('find') ?? '';
	}
	requestedHash = '';
}

/** Navigates to the results for the text in the box. */
function search() {
	clearTimeout(timer);
	const hash = viewURL('/locks', { find: input.value.trim(), by: mode });
	if (location.hash === hash) return;
	requestedHash = hash;
	// Successive searches share one history entry, so that Back returns to the page before them.
	if (/^#\/locks\?(find|by)=/.test(location.hash)) location.replace(hash);
	else location.hash = hash;
}

addEventListener('keydown', (e) => {
	if (e.key !== '/' || e.ctrlKey || e.metaKey || e.altKey) return;
	if (/** @type {Element} */ (e.target).closest('input, select, dialog')) return;
	e.preventDefault();
	input.select();
});
input.addEventListener('input', () => {
	clearTimeout(timer);
	timer = setTimeout(search, typingPause);
});
byId('search').addEventListener('submit', (e) => {
	e.preventDefault();
	search();
	byId('main').focus();
});
