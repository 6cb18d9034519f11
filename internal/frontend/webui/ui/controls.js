// The controls that filter a list and page through it. Their state is the URL.

import { missing } from './components.js';
import { escapeInvisible, h } from './dom.js';

/**
 * @typedef {import('./dom.js').Child} Child
 * @typedef {[label: string, href: string | false, rel?: string]} PageLink It is omitted without a URL.
 */

const pageSize = 200;

/**
 * Renders a link for each value of a filter. A value from the URL that is not among the choices
 * gets a link too, so that no filter applies invisibly.
 * @param {string} title
 * @param {[value: string, label: string][]} choices
 * @param {string} current
 * @param {(value: string) => string} urlFor
 */
export function filterBar(title, choices, current, urlFor) {
	const labels = new Map(choices);
	if (!labels.has(current)) labels.set(current, escapeInvisible(current));
	const links = [...labels].map(([value, label]) =>
		h('a', { href: urlFor(value), 'aria-current': value === current && 'true' }, label),
	);
	return h('nav', { class: 'filters', 'aria-label': title }, h('span', {}, title), links);
}

/**
 * Renders an input with its label.
 * @param {string} label
 * @param {import('./dom.js').Props & { id: string }} props
 */
export const field = (label, props) => h('div', {}, h('label', { for: props.id }, label), h('input', props));

/**
 * Renders a form of text filters.
 * @param {{ id: string, label: string, value: string }[]} fields
 * @param {(values: string[]) => string} urlFor
 */
export function filterForm(fields, urlFor) {
	/** @param {Event} e */
	const onsubmit = (e) => {
		e.preventDefault();
		const inputs = /** @type {Element} */ (e.currentTarget).querySelectorAll('input');
		location.hash = urlFor([...inputs].map((input) => input.value.trim()));
	};
	const textInput = { type: 'text', autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' };
	return h(
		'form',
		{ class: 'inline', 'data-key': 'filter', onsubmit },
		fields.map(({ label, ...props }) => field(label, { ...textInput, ...props })),
		h('button', { type: 'submit', class: 'secondary' }, 'Filter'),
	);
}

/**
 * Surrounds one page of a list with links to the other pages, if there are any.
 * @param {Child | Child[]} content
 * @param {PageLink[]} pages
 * @param {string} position
 * @returns {Child[]}
 */
function paginate(content, pages, position) {
	const targets = pages.filter(([, href]) => href);
	const renderLinks = () =>
		targets.length > 0 &&
		h(
			'nav',
			{ class: 'pagination', 'aria-label': 'Pages' },
			missing(`${position}, and sorting applies only to it.`),
			targets.map(([label, href, rel]) => h('a', { href, rel }, label)),
		);
	return [renderLinks(), ...[content].flat(), renderLinks()];
}

/**
 * Like paginate, for a list that the API returns after a cursor.
 * @param {Child | Child[]} content
 * @param {string} after Cursor of this page, or ''.
 * @param {string | number | undefined} next Cursor of the next page.
 * @param {(after: string) => string} urlFor
 */
export function paginateAfter(content, after, next, urlFor) {
	/** @type {PageLink[]} */
	const links = [
		['First page', after && urlFor('')],
		['Next page', Boolean(next) && urlFor(String(next)), 'next'],
	];
	return paginate(content, links, 'This is one of several pages');
}

/**
 * Like paginate, for a list that is loaded completely.
 * @template T
 * @param {T[]} all
 * @param {URLSearchParams} params Its page counts from 1. A number past the end selects the last page.
 * @param {(page: T[]) => Child} render
 * @param {(page: string) => string} urlFor
 */
export function paginateArray(all, params, render, urlFor) {
	const last = Math.max(Math.ceil(all.length / pageSize), 1);
	const page = Math.min(Math.max(Math.trunc(Number(params.get('page'))) || 1, 1), last);
	/** @type {PageLink[]} */
	const links = [
		['First page', page > 1 && urlFor('1')],
		['Previous page', page > 1 && urlFor(String(page - 1)), 'prev'],
		['Next page', page < last && urlFor(String(page + 1)), 'next'],
		['Last page', page < last && urlFor(String(last))],
	];
	const content = render(all.slice((page - 1) * pageSize, page * pageSize));
	return paginate(content, links, `This is page ${page} of ${last}`);
}
