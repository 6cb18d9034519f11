// The period of a history query, which is stored in the since and until parameters of the URL.

import { serverNow } from './api.js';
import { field, filterBar } from './components.js';
import { h, userText } from './dom.js';

/**
 * @typedef {{ since: string, until: string }} Period As in the API. An empty until means now.
 * @typedef {{ from: number, to: number }} Interval In Unix milliseconds.
 */

const presets = ['15m', '1h', '6h', '24h', '7d'];
const defaultSince = '24h';
const timeInput = { type: 'datetime-local', step: 1 };

/** @type {Record<string, number>} */
const unitLengths = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/**
 * Converts a time, or a duration before now, to Unix milliseconds.
 * @param {string} text
 * @param {number} now
 */
function parseTime(text, now) {
	if (/^(\d+[smhd])+$/.test(text)) {
		return [...text.matchAll(/(\d+)(.)/g)].reduce((time, [, n, unit]) => time - Number(n) * unitLengths[unit], now);
	}
	const time = /^\d{4}-\d\d-\d\dT/.test(text) ? Date.parse(text) : NaN;
	if (Number.isNaN(time)) throw new Error(`Invalid time "${text}" (use e.g. 12h, 7d or 2026-01-31T02:00:00Z).`);
	return time;
}

/**
 * Returns the part of a period that is not in the future.
 * @param {Period} period
 * @returns {Interval}
 */
export function resolvePeriod({ since, until }) {
	const now = serverNow();
	return { from: parseTime(since, now), to: until ? Math.min(parseTime(until, now), now) : now };
}

/**
 * Reads the period from the URL. It may be invalid; see checkPeriod.
 * @param {URLSearchParams} params
 * @returns {Period}
 */
export const readPeriod = (params) => ({
	since: params.get('since') || defaultSince,
	until: params.get('until') ?? '',
});

/**
 * Returns the reason why a period is invalid, or '' if it is valid.
 * @param {Period} period
 */
export function checkPeriod(period) {
	try {
		const { from, to } = resolvePeriod(period);
		return from < to ? '' : 'The period must start in the past and before its end.';
	} catch (e) {
		return /** @type {Error} */ (e).message;
	}
}

/**
 * Returns a period that contains an interval with a margin on both sides, in whole seconds.
 * @param {Interval} interval
 * @returns {Period}
 */
export function periodAround({ from, to }) {
	const margin = Math.max((to - from) / 20, 5_000);
	const format = (/** @type {number} */ time) => new Date(Math.floor(time / 1000) * 1000).toISOString();
	return { since: format(from - margin), until: to + margin < serverNow() ? format(to + margin) : '' };
}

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
	const current = isAutomatic ? '' : period.since;
	const choices = isRelative ? [...new Set([...presets, period.since])] : presets;
	/** @type {(since: string) => [string, string, boolean]} */
	const link = (since) => [since || 'auto', urlFor({ since, until: '' }), isRelative && since === current];
	return h(
		'div',
		{ class: 'period' },
		filterBar('Period', (isAutomatic === undefined ? choices : ['', ...choices]).map(link)),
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
