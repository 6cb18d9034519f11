// Helpers for creating and updating DOM elements. Strings are inserted as text, never as HTML.

/** @typedef {Node | string | number | false | null | undefined} Child */

/**
 * Attributes, and event handlers such as onclick.
 * @typedef {Record<string, string | number | boolean | null | undefined | ((e: any) => void)>} Props
 */

const handlerNames = /** @type {const} */ (['onclick', 'onsubmit', 'oninput', 'onchange']);

/**
 * Sets the properties of a new element and appends its children. False, nullish and empty children are
 * skipped, as are false and nullish properties.
 * @template {Element} E
 * @param {E} element
 * @param {Props} props
 * @param {(Child | Child[])[]} children
 */
function initElement(element, props, children) {
	for (const [key, value] of Object.entries(props)) {
		if (typeof value === 'function') Object.assign(element, { [key]: value });
		else if (value !== false && value != null) element.setAttribute(key, value === true ? '' : String(value));
	}
	for (const child of children.flat()) {
		if (child !== false && child != null && child !== '')
			element.append(typeof child === 'number' ? String(child) : child);
	}
	return element;
}

/**
 * Creates an HTML element.
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Props} [props]
 * @param {...(Child | Child[])} children
 */
export function h(tag, props = {}, ...children) {
	return initElement(document.createElement(tag), props, children);
}

/**
 * Creates an SVG element.
 * @template {keyof SVGElementTagNameMap} T
 * @param {T} tag
 * @param {Props} [props]
 * @param {...(Child | Child[])} children
 */
export function svg(tag, props = {}, ...children) {
	return initElement(document.createElementNS('http://www.w3.org/2000/svg', tag), props, children);
}

/**
 * Returns an element of index.html.
 * @param {string} id
 */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

// Characters that are invisible or affect the surrounding text: control characters, bidirectional
// marks, and line and paragraph separators.
const invisibleChars = /[\p{C}\p{Zl}\p{Zp}]/gu;

/** @param {string} char */
const formatCodePoint = (char) => 'U+' + (char.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, '0');

/**
 * Renders untrusted text, such as a lock name, an identity or a value. The text is isolated from its
 * surroundings, and invisible characters are shown as code points.
 * @param {string} text
 */
export function userText(text) {
	const element = h('bdi');
	let start = 0;
	for (const match of text.matchAll(invisibleChars)) {
		element.append(text.slice(start, match.index), h('span', { class: 'code-point' }, formatCodePoint(match[0])));
		start = match.index + match[0].length;
	}
	element.append(text.slice(start));
	return element;
}

/**
 * Like userText, but returns a string, for titles and labels that cannot contain elements.
 * @param {string} text
 */
export const escapeInvisible = (text) => text.replace(invisibleChars, (char) => `‹${formatCodePoint(char)}›`);

/** @param {Node} node */
const keyOf = (node) => (node instanceof Element ? node.getAttribute('data-key') : null);

/**
 * Updates the children of an element to match a new list. Existing DOM nodes are reused to preserve
 * focus, selection and scroll position. They are matched by data-key, or by position if they have
 * no key.
 * @param {Element} parent
 * @param {Node[]} children
 */
export function patchChildren(parent, children) {
	const keys = new Set(children.map(keyOf));
	/** @type {Map<string, Node>} */
	const existingByKey = new Map();
	for (const node of [...parent.childNodes]) {
		const key = keyOf(node);
		if (key !== null && keys.has(key)) existingByKey.set(key, node);
		else if (key !== null) node.remove();
	}
	/** @type {Node | null} */
	let next = parent.firstChild;
	for (const node of children) {
		const key = keyOf(node);
		const existing = key !== null ? existingByKey.get(key) : next && keyOf(next) === null ? next : undefined;
		if (!existing || existing.nodeName !== node.nodeName) {
			parent.insertBefore(node, next);
			continue;
		}
		if (existing === next) next = next.nextSibling;
		else parent.insertBefore(existing, next);
		patchNode(existing, node);
	}
	while (next) {
		const sibling = next.nextSibling;
		parent.removeChild(next);
		next = sibling;
	}
}

/**
 * Updates a node in place to match another node of the same type. The open attribute is left
 * unchanged, so that a details element stays as the user has set it.
 * @param {Node} current
 * @param {Node} desired
 */
function patchNode(current, desired) {
	if (!(current instanceof Element) || !(desired instanceof Element)) {
		if (current.nodeValue !== desired.nodeValue) current.nodeValue = desired.nodeValue;
		return;
	}
	for (const { name } of [...current.attributes]) {
		if (!desired.hasAttribute(name) && name !== 'open') current.removeAttribute(name);
	}
	for (const { name, value } of desired.attributes) {
		if (current.getAttribute(name) === value || name === 'open') continue;
		current.setAttribute(name, value);
		// Once the user has edited an input, the attribute no longer determines its value.
		if (name === 'value' && current instanceof HTMLInputElement) current.value = value;
	}
	for (const handler of handlerNames) {
		const [target, source] = /** @type {[any, any]} */ ([current, desired]);
		if (target[handler] !== source[handler]) target[handler] = source[handler];
	}
	patchChildren(current, [...desired.childNodes]);
}
