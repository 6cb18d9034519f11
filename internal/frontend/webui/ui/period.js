// The period of a history query, which is stored in the since and until parameters of the URL.

import { serverNow } from './api.js';

/**
 * @typedef {{ since: string, until: string }} Period As in the API. An empty until means now.
 * @typedef {{ from: number, to: number }} Interval In Unix milliseconds.
 */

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

/** @param {{ from: string, to: string }} period */
export const toInterval = ({ from, to }) => ({ from: Date.parse(from), to: Date.parse(to) });
