// Bar charts of the last hour, with one bar per minute.

import { checkSeesAll } from './access.js';
import { fetchJSON } from './api.js';
import { emptyState, loadSection, note } from './components.js';
import { h, svg } from './dom.js';
import { formatDuration, formatNumber, formatTime, pluralize } from './format.js';

/**
 * @typedef {object} Point
 * @property {Date} time Start of the minute.
 * @property {number} value Average number of waiters or holders during the minute.
 * @property {string} detail Suffix for the tooltip.
 */

const barCount = 60;
const height = 40; // in SVG units; CSS scales the chart

/**
 * @param {string} name A lock, or '' for all locks.
 * @param {AbortSignal} signal
 */
export function loadCharts(name, signal) {
	const load = async () => {
		if (!name) checkSeesAll();
		return fetchJSON('timeline', { name: name || undefined }, { signal });
	};
	const heading = ['Last hour ', h('small', {}, 'average of each minute')];
	return loadSection('hour', heading, load(), (result) =>
		result.last_ms > 0 || result.minutes.length > 1 ? renderCharts(result, Boolean(name)) : noStatistics(),
	);
}

export const noStatistics = () => emptyState('This node has no statistics yet.');

/**
 * @param {import('../types').Timeline} timeline
 * @param {boolean} singleLock Whether the timeline is for one lock rather than for all locks.
 */
function renderCharts(timeline, singleLock) {
	const recentMinutes = timeline.minutes.slice(-barCount);
	const lastIndex = recentMinutes.length - 1;
	const lastStart = Date.now() - timeline.last_ms;
	const minutes = recentMinutes.map((minute, i) => {
		const durationMs = i === lastIndex ? Math.max(timeline.last_ms, 1) : timeline.step_ms;
		return {
			time: new Date(lastStart - (lastIndex - i) * timeline.step_ms),
			waiters: minute.waited_ms / durationMs,
			holders: minute.held_ms / durationMs,
			longestWait: minute.longest_ms,
		};
	});
	const waiterPoints = minutes.map((m) => ({
		time: m.time,
		value: m.waiters,
		detail: m.longestWait ? `, longest wait ${formatDuration(m.longestWait)}` : '',
	}));
	const holderPoints = minutes.map((m) => ({ time: m.time, value: m.holders, detail: '' }));
	const headers = ['Minute', 'Average waiters', 'Average holders', 'Longest wait'].map((title) =>
		h('th', { scope: 'col' }, title),
	);
	const rows = minutes
		.toReversed()
		.map((m) =>
			h(
				'tr',
				{},
				h('th', { scope: 'row' }, formatTime(m.time)),
				h('td', {}, formatAverage(m.waiters)),
				h('td', {}, formatAverage(m.holders)),
				h('td', {}, m.longestWait ? formatDuration(m.longestWait) : '–'),
			),
		);
	return [
		h(
			'div',
			{ class: 'charts' },
			renderChart('Waiting', 'waiters', 'waiting', describePeak, waiterPoints),
			renderChart(
				singleLock ? 'Held' : 'Holds',
				'holders',
				'holding',
				singleLock ? describeUtilization : describePeak,
				holderPoints,
			),
		),
		h(
			'details',
			{ class: 'chart-data' },
			h('summary', {}, 'Show as table'),
			h('table', {}, h('thead', {}, h('tr', {}, headers)), h('tbody', {}, rows)),
		),
		minutes.length < barCount && note(`This node has data for only ${pluralize(minutes.length, 'minute')}.`),
	];
}

/** @param {number} n */
const formatAverage = (n) => (n > 0 && n < 0.1 ? '<0.1' : formatNumber(n));

/** @param {Point[]} points */
const findPeak = (points) =>
	points.reduce((a, b) => (b.value > a.value ? b : a), { time: new Date(), value: 0, detail: '' });

/** @param {Point[]} points */
function describePeak(points) {
	const { time, value } = findPeak(points);
	if (value < 0.1) return value ? 'almost none' : 'none';
	return `highest average ${formatNumber(value)} at ${formatTime(time)}`;
}

/**
 * Describes the fraction of time for which a lock was held. If the lock had concurrent holders, it
 * describes their average number instead.
 * @param {Point[]} points
 */
function describeUtilization(points) {
	const average = points.reduce((sum, p) => sum + p.value, 0) / Math.max(points.length, 1);
	if (findPeak(points).value > 1.01) return `${formatAverage(average)} holders on average`;
	const percent = average > 0 && average < 0.01 ? 'less than 1' : Math.round(100 * average);
	return `${percent}% of the recorded time`;
}

/**
 * Returns the top of a y axis: the smallest round number that is at least n.
 * @param {number} n
 */
function roundUp(n) {
	const magnitude = 10 ** Math.floor(Math.log10(Math.max(n, 1)));
	// The tolerance absorbs rounding errors in the averages.
	return magnitude * ([1, 2, 4, 6, 8].find((factor) => factor * magnitude * 1.01 >= n) ?? 10);
}

/**
 * @param {string} title
 * @param {string} unit Unit of the y axis.
 * @param {string} className
 * @param {(points: Point[]) => string} summarize
 * @param {Point[]} points Oldest first.
 */
function renderChart(title, unit, className, summarize, points) {
	const summary = summarize(points);
	const scale = roundUp(findPeak(points).value);
	const missingBars = barCount - points.length;
	const bars = points.map((point, i) => {
		const barHeight = point.value ? Math.max((point.value / scale) * height, 0.8) : 0;
		return svg(
			'g',
			{},
			svg('title', {}, `${formatTime(point.time)}: ${formatAverage(point.value)} on average${point.detail}`),
			svg('rect', { class: 'hover-area', x: missingBars + i, y: 0, width: 1, height }),
			svg('rect', { x: missingBars + i + 0.1, y: height - barHeight, width: 0.8, height: barHeight }),
		);
	});
	return h(
		'figure',
		{ class: `chart ${className}` },
		h('figcaption', {}, h('strong', {}, title), ' ', h('span', {}, summary)),
		h('p', { class: 'y-unit', 'aria-hidden': 'true' }, unit),
		renderAxis('y-axis', [scale, scale / 2, 0].map(formatNumber)),
		svg(
			'svg',
			{
				viewBox: `0 0 ${barCount} ${height}`,
				preserveAspectRatio: 'none',
				role: 'img',
				'aria-label': `${title}: ${summary}`,
			},
			svg(
				'g',
				{},
				svg('title', {}, 'This node has no data for this period.'),
				svg('rect', { class: 'no-data', width: missingBars, height }),
			),
			[0, height / 2].map((y) => svg('line', { x1: 0, x2: barCount, y1: y, y2: y })),
			bars,
		),
		renderAxis('x-axis', ['60 min ago', '30 min ago', 'now']),
	);
}

/**
 * @param {string} className
 * @param {string[]} labels Evenly spaced.
 */
const renderAxis = (className, labels) =>
	h(
		'p',
		{ class: className, 'aria-hidden': 'true' },
		labels.map((label) => h('span', {}, label)),
	);
