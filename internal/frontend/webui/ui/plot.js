// Draws the last hour, a bar for each minute.

import { h, svg } from './dom.js';
import { clock, duration, number } from './format.js';

/** @typedef {import('../shapes').Timeline} Timeline */

const minutes = 60;
const height = 40; // of a drawing, which is stretched to its place

/**
 * @param {Timeline} timeline
 * @param {boolean} one whether it is of one lock
 */
export function plots(timeline, one) {
	const shown = timeline.minutes.slice(-minutes);
	const last = shown.length - 1;
	const begun = Date.now() - timeline.last_ms;
	const points = shown.map((m, i) => {
		const span = i === last ? Math.max(timeline.last_ms, 1) : timeline.step_ms;
		return { ...m, at: new Date(begun - (last - i) * timeline.step_ms), waiting: m.waited_ms / span, holding: m.held_ms / span };
	});
	return h('section', { 'aria-labelledby': 'hour' },
		h('h2', { id: 'hour' }, 'The last hour'),
		h('div', { class: 'plots' },
			plot('Waiting', 'waiting', atMost, points.map((p) => ({ at: p.at, value: p.waiting, more: p.longest_ms ? `, the longest for ${duration(p.longest_ms)}` : '' }))),
			plot(one ? 'Held' : 'Holds', 'holding', one ? share : atMost, points.map((p) => ({ at: p.at, value: p.holding, more: '' })))),
		h('details', { class: 'numbers' }, h('summary', {}, 'As a table'),
			h('table', {},
				h('thead', {}, h('tr', {}, ['Minute', 'Waiting', 'Holding', 'Longest wait'].map((t) => h('th', { scope: 'col' }, t)))),
				h('tbody', {}, points.toReversed().map((p) => h('tr', {},
					h('th', { scope: 'row' }, clock(p.at)), h('td', {}, mean(p.waiting)), h('td', {}, mean(p.holding)),
					h('td', {}, p.longest_ms ? duration(p.longest_ms) : '–')))))));
}

/** @param {number} n */
const mean = (n) => (n > 0 && n < 0.1 ? '<0.1' : number(n));

/** @typedef {{ at: Date, value: number, more: string }} Point a minute, and how many there were on average */

/** @param {Point[]} points */
const highest = (points) => points.reduce((a, b) => (b.value > a.value ? b : a), { at: new Date(), value: 0, more: '' });

/** @param {Point[]} points */
function atMost(points) {
	const { at, value } = highest(points);
	if (value < 0.1) return value ? 'hardly anybody' : 'nobody';
	return `peak ${number(value)} at ${clock(at)}`;
}

/**
 * Says for how much of the time a lock was held, or by how many if there are several at once.
 * @param {Point[]} points
 */
function share(points) {
	const all = points.reduce((sum, p) => sum + p.value, 0) / Math.max(points.length, 1);
	return highest(points).value > 1.01 ? `by ${mean(all)} on average` : `for ${Math.round(100 * all)}% of the time`;
}

/**
 * @param {string} title
 * @param {string} kind
 * @param {(points: Point[]) => string} say
 * @param {Point[]} points the oldest first
 */
function plot(title, kind, say, points) {
	const summary = say(points);
	const scale = Math.max(highest(points).value, 1);
	return h('figure', { class: `plot ${kind}` },
		h('figcaption', {}, h('strong', {}, title), ' ', h('span', {}, summary)),
		svg('svg', { viewBox: `0 0 ${minutes} ${height}`, preserveAspectRatio: 'none', role: 'img', 'aria-label': `${title}: ${summary}` },
			svg('g', {}, svg('title', {}, 'This node does not remember it.'),
				svg('rect', { class: 'unknown', width: minutes - points.length, height })),
			points.map((p, i) => {
				const tall = p.value ? Math.max((p.value / scale) * height, 0.8) : 0;
				return svg('g', {}, svg('title', {}, `${clock(p.at)}: ${mean(p.value)} on average${p.more}`),
					svg('rect', { class: 'whole', x: minutes - points.length + i, y: 0, width: 1, height }),
					svg('rect', { x: minutes - points.length + i + 0.1, y: height - tall, width: 0.8, height: tall }));
			})),
		h('p', { class: 'axis', 'aria-hidden': 'true' }, h('span', {}, 'an hour ago'), h('span', {}, 'now')));
}
