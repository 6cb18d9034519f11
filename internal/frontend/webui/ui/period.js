// The period of a history query, which is stored in the since and until parameters of the URL.

import { serverNow } from './api.js';
import { field, filterBar } from './components.js';
import { h } from './dom.js';

/**
 * @typedef {{ since: string, until: string }} Period As in the API. An empty until means now.
 * @typedef {{ from: number, to: number }} Interval In Unix milliseconds.
 */

const presets = ['15m', '1h', '6h', '24h', '7d'];
const defaultSince = '24h';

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
 * Reads the period from the URL. Throws an error if it is invalid.
 * @param {URLSearchParams} params
 * @returns {Period}
 */
export function readPeriod(params) {
	const period = { since: params.get('since') || defaultSince, until: params.get('until') ?? '' };
	const { from, to } = resolvePeriod(period);
	if (from >= to) throw new Error('The period must start in the past and before its end.');
	return period;
}

/**
 * Returns a period that contains an interval with a margin on both sides.
 * @param {Interval} interval
 * @returns {Period}
 */
export function periodAround({ from, to }) {
	const margin = Math.max((to - from) / 20, 5_000);
	const until = to + margin < serverNow() ? new Date(to + margin).toISOString() : '';
	return { since: new Date(from - margin).toISOString(), until };
}

/**
 * Converts a bound of a period to the value of a datetime-local input. A duration yields ''.
 * @param {string} bound
 */
function toInputValue(bound) {
	if (!bound.includes('T')) return '';
	const date = new Date(bound);
	return new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
}

/**
 * Renders links to the preset periods, and a form for any other period.
 * @param {Period} period
 * @param {(period: Period) => string} urlFor
 */
export function renderPeriodPicker(period, urlFor) {
	/** @param {SubmitEvent} e */
	const onsubmit = (e) => {
		e.preventDefault();
		const [since, until] = /** @type {HTMLFormElement} */ (e.target).querySelectorAll('input');
		if (Date.parse(since.value) >= Math.min(Date.parse(until.value) || Infinity, serverNow())) {
			since.setCustomValidity('The period must start in the past and before its end.');
			since.reportValidity();
			return;
		}
		const toUTC = (/** @type {string} */ value) => value && new Date(value).toISOString();
		location.hash = urlFor({ since: toUTC(since.value), until: toUTC(until.value) });
	};
	/** @param {Event} e */
	const oninput = (e) => /** @type {Element} */ (e.currentTarget).querySelector('input')?.setCustomValidity('');
	const isRelative = !period.until && !period.since.includes('T');
	const choices = isRelative ? [...new Set([...presets, period.since])] : presets;
	/** @param {string} since */
	const isSelected = (since) => since === period.since && !period.until;
	return h(
		'div',
		{ class: 'period' },
		filterBar(
			'Period',
			choices.map((since) => [since, urlFor({ since, until: '' }), isSelected(since)]),
		),
		h(
			'details',
			{ open: !isRelative },
			h('summary', {}, 'Other period'),
			h(
				'form',
				{ class: 'inline', onsubmit, oninput },
				field('From', {
					id: 'since',
					type: 'datetime-local',
					required: true,
					value: toInputValue(period.since),
				}),
				field('To (optional)', { id: 'until', type: 'datetime-local', value: toInputValue(period.until) }),
				h('button', { type: 'submit', class: 'secondary' }, 'Show period'),
			),
		),
	);
}
