// Formatting of numbers, durations and times.

import { h } from './dom.js';

const units = /** @type {const} */ ([
	['d', 86400],
	['h', 3600],
	['m', 60],
	['s', 1],
]);

/**
 * Formats a duration with at most two units.
 * @param {number} ms
 */
export function formatDuration(ms) {
	if (ms < 1000) return `${Math.round(ms)}ms`;
	if (ms < 10_000) return `${Math.floor(ms / 100) / 10}s`;
	return formatWholeSeconds(ms);
}

/**
 * Like formatDuration, but rounds down to whole seconds.
 * @param {number} ms
 */
function formatWholeSeconds(ms) {
	const seconds = Math.max(0, Math.floor(ms / 1000));
	const first = units.findIndex(([, size]) => seconds >= size);
	if (first < 0) return '0s';
	return units
		.slice(first, first + 2)
		.map(([unit, size], i) => [Math.floor(i ? (seconds % units[first][1]) / size : seconds / size), unit])
		.filter(([n], i) => i === 0 || n)
		.map((part) => part.join(''))
		.join('\u00a0'); // a no-break space
}

/**
 * Renders a duration that keeps counting up. See updateElapsedTimes.
 * @param {number} ms
 */
export const elapsedTime = (ms) =>
	h('span', { class: 'time', 'data-since': Math.round(Date.now() - ms), 'data-sort': ms }, formatWholeSeconds(ms));

/** Updates the elements that were created by elapsedTime, unless their data is out of date. */
export function updateElapsedTimes() {
	for (const element of document.querySelectorAll('[data-since]:not(.outdated *)')) {
		const text = formatWholeSeconds(Date.now() - Number(element.getAttribute('data-since')));
		if (element.textContent !== text) element.textContent = text;
	}
}

const numberFormat = new Intl.NumberFormat('en', { maximumFractionDigits: 1 });

/** @param {number} n */
export const formatNumber = (n) => numberFormat.format(n);

/**
 * Formats a count followed by a noun, such as "1 slot" or "2 slots".
 * @param {number} n
 * @param {string} singular
 * @param {string} [plural]
 */
export const pluralize = (n, singular, plural = singular + 's') => `${formatNumber(n)} ${n === 1 ? singular : plural}`;

const listFormat = new Intl.ListFormat('en-GB');

/** @param {string[]} items */
export const formatList = (items) => listFormat.format(items);

/** @param {number} n */
export function formatBytes(n) {
	const names = ['bytes', 'KiB', 'MiB', 'GiB', 'TiB'];
	const power = Math.min(names.length - 1, Math.floor(Math.log2(Math.max(n, 1)) / 10));
	return `${formatNumber(n / 2 ** (10 * power))} ${names[power]}`;
}

const dateFormat = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short' });

/** @param {Date} date */
export const formatDate = (date) => dateFormat.format(date);

/**
 * Formats the local time of day.
 * @param {Date} date
 * @param {boolean} withSeconds
 */
export const formatClock = (date, withSeconds) => date.toTimeString().slice(0, withSeconds ? 8 : 5);

/**
 * Formats the local time of day, preceded by the date unless it is today.
 * @param {Date} date
 * @param {boolean} [withSeconds]
 */
export function formatTime(date, withSeconds = false) {
	const time = formatClock(date, withSeconds);
	return date.toDateString() === new Date().toDateString() ? time : `${formatDate(date)} ${time}`;
}

/** @param {{ from: number, to: number }} interval In Unix milliseconds. */
export function formatInterval({ from, to }) {
	const [start, end] = [new Date(from), new Date(to)];
	if (start.toDateString() === end.toDateString()) return `${formatTime(start, true)} to ${formatClock(end, true)}`;
	return `${formatDate(start)} ${formatClock(start, true)} to ${formatDate(end)} ${formatClock(end, true)}`;
}
