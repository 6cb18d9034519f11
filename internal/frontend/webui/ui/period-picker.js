// The controls that select the period of a history query.

import { field, filterBar } from './controls.js';
import { h, userText } from './dom.js';
import { formatInterval, formatTime } from './format.js';
import { checkPeriod, resolvePeriod } from './period.js';

/** @typedef {import('./period.js').Period} Period */

const presets = ['15m', '1h', '6h', '24h', '7d'];
const timeInput = { type: 'datetime-local', step: 1 };

/**
 * Converts a bound of a period to the value of a datetime-local input. A duration or an invalid
 * time yields ''.
 * @param {string} bound
 */
function toInputValue(bound) {
	const date = new Date(bound);
	if (!bound.includes('T') || Number.isNaN(date.getTime())) return '';
	return new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
}

/** @param {Period} period It must be valid. */
function describePeriod(period) {
	const interval = resolvePeriod(period);
	return period.until ? formatInterval(interval) : `since ${formatTime(new Date(interval.from), true)}`;
}

/**
 * Renders links to the preset periods, a form for any other period, and the error of an invalid one.
 * @param {Period} period
 * @param {(period: Period) => string} urlFor
 * @param {boolean} [isAutomatic] If defined, adds an "auto" link to the URL without a period, and
 *   determines whether it is selected.
 */
export function renderPeriodPicker(period, urlFor, isAutomatic) {
	/** @param {SubmitEvent} e */
	const onsubmit = (e) => {
		e.preventDefault();
		const [since, until] = /** @type {HTMLFormElement} */ (e.target).querySelectorAll('input');
		const toUTC = (/** @type {string} */ value) => value && new Date(value).toISOString();
		const selected = { since: toUTC(since.value), until: toUTC(until.value) };
		since.setCustomValidity(checkPeriod(selected));
		if (since.reportValidity()) location.hash = urlFor(selected);
	};
	/** @param {Event} e */
	const oninput = (e) => /** @type {Element} */ (e.currentTarget).querySelector('input')?.setCustomValidity('');
	const error = checkPeriod(period);
	const isRelative = !error && !period.until && !period.since.includes('T');
	const relative = isAutomatic ? '' : period.since;
	const custom = error ? 'invalid' : describePeriod(period);
	/** @type {[string, string][]} */
	const choices = (isAutomatic === undefined ? presets : ['', ...presets]).map((since) => [since, since || 'auto']);
	/** @param {string} since */
	const urlForChoice = (since) => urlFor(since === custom ? period : { since, until: '' });
	return h(
		'div',
		{ class: 'period' },
		filterBar('Period', choices, isRelative ? relative : custom, urlForChoice),
		h(
			'details',
			// The key reopens the form when the period becomes invalid.
			{ open: !isRelative, 'data-key': error ? 'invalid' : 'valid' },
			h('summary', {}, 'Other period'),
			h(
				'form',
				{ class: 'inline', onsubmit, oninput },
				field('From', { ...timeInput, id: 'since', required: true, value: toInputValue(period.since) }),
				field('To (optional)', { ...timeInput, id: 'until', value: toInputValue(period.until) }),
				h('button', { type: 'submit', class: 'secondary' }, 'Show period'),
			),
		),
		error && h('p', { class: 'error', role: 'alert' }, userText(error)),
	);
}
