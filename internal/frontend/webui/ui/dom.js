// Makes and updates what is shown. All text goes in as text, never as HTML.

/** @typedef {Node | string | number | false | null | undefined} Child */
/** @typedef {Record<string, string | number | boolean | null | undefined | ((e: any) => void)>} Props attributes, and handlers such as onclick */

const handlers = /** @type {const} */ (['onclick', 'onsubmit', 'oninput', 'onchange']);

/**
 * @template {Element} E
 * @param {E} element
 * @param {Props} props
 * @param {(Child | Child[])[]} children
 */
function fill(element, props, children) {
	for (const [key, value] of Object.entries(props)) {
		if (typeof value === 'function') Object.assign(element, { [key]: value });
		else if (value !== false && value != null) element.setAttribute(key, value === true ? '' : String(value));
	}
	for (const child of children.flat()) {
		if (child !== false && child != null) element.append(typeof child === 'number' ? String(child) : child);
	}
	return element;
}

/**
 * Makes an element.
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Props} [props]
 * @param {...(Child | Child[])} children
 */
export function h(tag, props = {}, ...children) {
	return fill(document.createElement(tag), props, children);
}

/**
 * Makes an element of a drawing.
 * @template {keyof SVGElementTagNameMap} T
 * @param {T} tag
 * @param {Props} [props]
 * @param {...(Child | Child[])} children
 */
export function svg(tag, props = {}, ...children) {
	return fill(document.createElementNS('http://www.w3.org/2000/svg', tag), props, children);
}

// What nobody sees, or what changes how the text around it is written: controls, marks of direction, separators.
const unseen = /[\p{C}\p{Zl}\p{Zp}]/gu;

/** @param {string} c */
const codeOf = (c) => 'U+' + (c.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, '0');

/**
 * Shows words of users: a name, an identity, a value. They cannot change how the text around them is read.
 * @param {string} words
 */
export function user(words) {
	const shown = h('bdi');
	let from = 0;
	for (const match of words.matchAll(unseen)) {
		shown.append(words.slice(from, match.index), h('span', { class: 'unseen' }, codeOf(match[0])));
		from = match.index + match[0].length;
	}
	shown.append(words.slice(from));
	return shown;
}

/**
 * Is words of users for a title or a label, which have no elements.
 * @param {string} words
 */
export const plain = (words) => words.replace(unseen, (c) => `‹${codeOf(c)}›`);

/** @param {Node} node */
const keyOf = (node) => (node instanceof Element ? node.getAttribute('data-key') : null);

/**
 * Makes the children of an element like these, and leaves alone what is the same, so that focus, selection and scrolling stay.
 * @param {Element} parent
 * @param {Node[]} wanted
 */
export function update(parent, wanted) {
	const keys = new Set(wanted.map(keyOf));
	/** @type {Map<string, Node>} */
	const known = new Map();
	for (const node of [...parent.childNodes]) {
		const key = keyOf(node);
		if (key !== null && keys.has(key)) known.set(key, node);
		else if (key !== null) node.remove();
	}
	/** @type {Node | null} */
	let next = parent.firstChild;
	for (const node of wanted) {
		const key = keyOf(node);
		const same = key !== null ? known.get(key) : next && keyOf(next) === null ? next : undefined;
		if (!same || same.nodeName !== node.nodeName) {
			parent.insertBefore(node, next);
			continue;
		}
		if (same === next) next = next.nextSibling;
		else parent.insertBefore(same, next);
		become(same, node);
	}
	while (next) {
		const rest = next.nextSibling;
		parent.removeChild(next);
		next = rest;
	}
}

/**
 * @param {Node} shown
 * @param {Node} wanted of the same kind
 */
function become(shown, wanted) {
	if (!(shown instanceof Element) || !(wanted instanceof Element)) {
		if (shown.nodeValue !== wanted.nodeValue) shown.nodeValue = wanted.nodeValue;
		return;
	}
	for (const { name } of [...shown.attributes]) {
		if (!wanted.hasAttribute(name) && name !== 'open') shown.removeAttribute(name); // whoever opened it wants it open
	}
	for (const { name, value } of wanted.attributes) {
		if (shown.getAttribute(name) !== value && name !== 'open') shown.setAttribute(name, value);
	}
	for (const handler of handlers) {
		const [now, then] = /** @type {[any, any]} */ ([shown, wanted]);
		if (now[handler] !== then[handler]) now[handler] = then[handler];
	}
	update(shown, [...wanted.childNodes]);
}
