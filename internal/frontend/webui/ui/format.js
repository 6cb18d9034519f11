// Writes numbers and times for people.

import { h } from './dom.js';

const units = /** @type {const} */ ([['d', 86400], ['h', 3600], ['m', 60], ['s', 1]]);

/**
 * A duration in two units at most.
 * @param {number} ms
 */
export function duration(ms) {
	if (ms < 1000) return `${Math.round(ms)}ms`;
	if (ms < 10_000) return `${Math.floor(ms / 100) / 10}s`;
	return whole(ms);
}

/** @param {number} ms */
function whole(ms) {
	const seconds = Math.max(0, Math.floor(ms / 1000));
	const first = units.findIndex(([, size]) => seconds >= size);
	if (first < 0) return '0s';
	return units.slice(first, first + 2).map(([unit, size], i) => [Math.floor(i ? (seconds % units[first][1]) / size : seconds / size), unit])
		.filter(([n], i) => i === 0 || n).map((part) => part.join('')).join(' ');
}

/**
 * How long ago something began, and it goes on.
 * @param {number} ms
 */
export const lasting = (ms) => h('span', { class: 'time', 'data-since': Math.round(Date.now() - ms) }, whole(ms));

/** Writes anew what goes on. */
export function tick() {
	for (const element of document.querySelectorAll('[data-since]')) {
		const text = whole(Date.now() - Number(element.getAttribute('data-since')));
		if (element.textContent !== text) element.textContent = text;
	}
}

const numbers = new Intl.NumberFormat('en', { maximumFractionDigits: 1 });

/** @param {number} n */
export const number = (n) => numbers.format(n);

/**
 * @param {number} n
 * @param {string} one
 * @param {string} [many]
 */
export const count = (n, one, many = one + 's') => `${number(n)} ${n === 1 ? one : many}`;

/** @param {number} n */
export function bytes(n) {
	const names = ['bytes', 'KiB', 'MiB', 'GiB', 'TiB'];
	const power = Math.min(names.length - 1, Math.floor(Math.log2(Math.max(n, 1)) / 10));
	return `${number(n / 2 ** (10 * power))} ${names[power]}`;
}

/**
 * The time of day, with the day if it is another one.
 * @param {Date} at
 * @param {boolean} [seconds]
 */
export function clock(at, seconds = false) {
	const time = at.toLocaleTimeString('en-GB', seconds ? {} : { hour: '2-digit', minute: '2-digit' });
	const today = at.toDateString() === new Date().toDateString();
	return today ? time : `${at.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })} ${time}`;
}
