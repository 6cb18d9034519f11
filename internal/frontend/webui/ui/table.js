// Sortable tables whose rows take one line and expand to show details.

import { h } from './dom.js';
import { formatNumber } from './format.js';

/** @typedef {import('./dom.js').Child} Child */

/**
 * @typedef {object} Column
 * @property {string} title
 * @property {boolean} [numeric] Aligns the column to the right, and sorts it descending first.
 * @property {boolean} [wideOnly] On narrow screens, moves the value to the details of its row.
 * @property {boolean} [wraps] Allows several lines, for text that must be read without expanding.
 * @property {boolean} [isAction] Exposes the title to screen readers only, and disables sorting.
 *
 * @typedef {object} Row
 * @property {string} key Identifies the row across reloads.
 * @property {(Child | Child[])[]} cells A cell sorts by its sortKey, or else by its text.
 * @property {Child[]} [details]
 *
 * @typedef {{ column?: string, isDescending?: boolean, showsAll?: boolean, expanded: Set<string> }} TableState
 */

/** The user's choices, by route and table label. @type {Map<string, TableState>} */
const states = new Map();

const collator = new Intl.Collator('en', { numeric: true });

/**
 * Renders content that sorts by a number.
 * @param {number} value
 * @param {...(Child | Child[])} children
 */
export const sortKey = (value, ...children) => h('span', { 'data-sort': value }, ...children);

/**
 * Renders a table. The first cell of each row is the row's header. If a column is false, it is
 * omitted together with its cells.
 * @param {string} label Accessible name of the table. It must be unique within the view.
 * @param {(Column | false)[]} columns
 * @param {Row[]} rows
 * @param {number} [limit] Further rows are counted, and hidden until the user requests them.
 */
export function table(label, columns, rows, limit = Infinity) {
	const visible = columns.filter((column) => column !== false);
	/** @type {Map<string, number>} */
	const keyCounts = new Map();
	const body = rows.flatMap((row, position) => {
		const duplicates = keyCounts.get(row.key) ?? 0;
		keyCounts.set(row.key, duplicates + 1);
		const key = duplicates ? `${row.key}\n${duplicates}` : row.key;
		return renderRow(visible, { ...row, key, cells: row.cells.filter((_, i) => columns[i]) }, position);
	});
	const head = h('thead', {}, h('tr', {}, visible.map(renderHeader)));
	const footer = rows.length > limit && renderFooter(limit, rows.length, visible.length);
	return h('table', { class: 'rows', 'aria-label': label }, head, h('tbody', {}, body), footer);
}

/**
 * @param {number} limit
 * @param {number} total
 * @param {number} columnCount
 */
function renderFooter(limit, total, columnCount) {
	/** @param {Event} e */
	const onclick = (e) => changeState(e, (state) => Object.assign(state, { showsAll: true }));
	const button = h('button', { type: 'button', class: 'link', onclick }, 'Show all');
	const cell = h('td', { colspan: columnCount }, `Showing ${limit} of ${formatNumber(total)}. `, button);
	return h('tfoot', { 'data-limit': limit }, h('tr', {}, cell));
}

/** @param {Column} column */
const classFor = ({ numeric, wideOnly, wraps }) =>
	[numeric && 'numeric', wideOnly && 'wide-only', wraps && 'wraps'].filter(Boolean).join(' ') || null;

/** @param {Column} column */
function renderHeader(column) {
	/** @param {Event} e */
	const onclick = (e) => changeState(e, (state) => cycleOrder(state, column));
	const title = column.isAction
		? h('span', { class: 'sr-only' }, column.title)
		: h('button', { type: 'button', class: 'sort', onclick }, column.title);
	return h('th', { scope: 'col', class: classFor(column) }, title);
}

/**
 * Returns a row, followed by the row of its details.
 * @param {Column[]} columns
 * @param {Row} row
 * @param {number} position
 */
function renderRow(columns, { key, cells, details = [] }, position) {
	const contents = cells.map((cell) => h('div', { class: 'cell' }, cell));
	const moved = columns.map(({ title, wideOnly }, i) => {
		const copy = wideOnly && contents[i].textContent && [...contents[i].cloneNode(true).childNodes];
		return copy && h('small', { class: 'detail narrow-only' }, `${title}: `, copy);
	});
	/** @param {Event} e */
	const onclick = (e) => changeState(e, ({ expanded }) => expanded.delete(key) || expanded.add(key));
	const label = `Details of ${contents[0].textContent}`;
	const hasDetails = details.some(Boolean);
	const visibility = hasDetails ? '' : ' narrow-only';
	const toggle = h('button', { type: 'button', class: `toggle${visibility}`, 'aria-label': label, onclick });
	const elements = columns.map((column, i) => {
		const props = { class: classFor(column), 'data-label': column.title };
		if (i > 0) return h('td', props, contents[i]);
		return h('th', { ...props, scope: 'row' }, (hasDetails || moved.some(Boolean)) && toggle, contents[i]);
	});
	const detailsCell = h('td', { colspan: columns.length }, moved, details);
	return [
		h('tr', { 'data-key': key, 'data-position': position }, elements),
		h('tr', { 'data-key': `\n${key}`, class: `details${visibility}` }, detailsCell),
	];
}

/**
 * Advances from a column's first order to the reverse order, and then to the order of the view.
 * @param {TableState} state
 * @param {Column} column
 */
function cycleOrder(state, { title, numeric = false }) {
	if (state.column !== title) Object.assign(state, { column: title, isDescending: numeric });
	else if (state.isDescending === numeric) state.isDescending = !numeric;
	else state.column = undefined;
}

/** @param {HTMLTableElement} element */
function stateOf(element) {
	const key = `${location.hash.split('?')[0] || '#/'} ${element.getAttribute('aria-label')}`;
	const state = states.get(key) ?? { expanded: new Set() };
	states.set(key, state);
	return state;
}

/**
 * Changes the state of the table in which an event occurred.
 * @param {Event} e
 * @param {(state: TableState) => void} change
 */
function changeState(e, change) {
	const button = /** @type {HTMLElement} */ (e.currentTarget);
	const element = /** @type {HTMLTableElement} */ (button.closest('table'));
	change(stateOf(element));
	applyState(element);
	button.focus({ preventScroll: true }); // moving a row drops the focus
}

/**
 * Sorts and expands all new tables in a container as the user has chosen. Call it immediately
 * before they are displayed, because the user can change a table while its successor is loading.
 * @param {ParentNode} container
 */
export function restoreTables(container) {
	for (const element of container.querySelectorAll('table')) {
		if (element.matches('.rows')) applyState(element);
	}
}

/** @param {HTMLTableElement} element */
function applyState(element) {
	const { column, isDescending, showsAll = false, expanded } = stateOf(element);
	const headers = [...element.rows[0].cells];
	const index = headers.findIndex((header) => header.textContent === column);
	for (const header of headers) header.removeAttribute('aria-sort');
	headers[index]?.setAttribute('aria-sort', isDescending ? 'descending' : 'ascending');
	const body = element.tBodies[0];
	const entries = [...body.rows]
		.filter((row) => row.dataset.position)
		.map((row) => ({
			row,
			details: /** @type {HTMLElement} */ (row.nextElementSibling),
			position: Number(row.dataset.position),
			value: sortValue(row.cells[index]),
		}));
	entries.sort((a, b) => compareValues(a.value, b.value, isDescending ? -1 : 1) || a.position - b.position);
	const limit = element.tFoot && !showsAll ? Number(element.tFoot.dataset.limit) : Infinity;
	element.tFoot?.toggleAttribute('hidden', showsAll);
	for (const [i, { row, details }] of entries.entries()) {
		row.hidden = i >= limit;
		details.hidden = row.hidden || !expanded.has(row.dataset.key ?? '');
		row.querySelector('.toggle')?.setAttribute('aria-expanded', String(!details.hidden));
		body.append(row, details);
	}
}

/**
 * Returns the value by which a cell sorts, or '' if it has none.
 * @param {HTMLElement | undefined} cell
 */
function sortValue(cell) {
	const key = cell?.querySelector('[data-sort]')?.getAttribute('data-sort');
	if (key) return Number(key);
	const text = cell?.textContent ?? '';
	const isPlaceholder = cell?.matches('.numeric') && !/^\d/.test(text);
	return isPlaceholder ? '' : text;
}

/**
 * Compares two sort values. Missing values come last in both directions.
 * @param {string | number} a
 * @param {string | number} b
 * @param {number} direction
 */
function compareValues(a, b, direction) {
	if (a === '' || b === '') return Number(a === '') - Number(b === '');
	if (typeof a === 'number' && typeof b === 'number') return direction * (a - b);
	return direction * collator.compare(String(a), String(b));
}
