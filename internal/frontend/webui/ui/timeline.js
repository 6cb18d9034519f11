// A timeline of one lock, with a lane for each client. The tables below it list the same data.

import { escapeInvisible, h, svg, userText } from './dom.js';
import { formatClock, formatDate, formatDuration, formatInterval, pluralize } from './format.js';
import { assignLanes, collectRuns, legend } from './lanes.js';
import { periodAround, resolvePeriod } from './period.js';

/**
 * @typedef {import('./period.js').Interval} Interval
 * @typedef {import('./lanes.js').Bar} Bar
 */

// Sizes in pixels. Waits are thinner than holds, so that they differ in more than their color.
const rowHeight = 22;
const holdHeight = 16;
const waitHeight = 6;
const axisHeight = 22;

/** @type {Bar['kind'][]} */
const waitKinds = ['wait', 'standby', 'abandoned'];
// A symbol follows these bars, because they may be too short to notice.
/** @type {Record<string, string | undefined>} */
const symbols = { failed: '✕', interrupted: '!' };

const minBarWidth = 0.5; // in percent, so that short holds stay visible
const maxTicks = 7;
const maxNarrowLabels = 4; // with more ticks, a narrow screen labels every other one
const tickSteps = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 14_400, 21_600, 43_200, 86_400].map(
	(seconds) => seconds * 1000,
);

/**
 * @param {import('./load-records.js').Records} records
 * @param {import('../types').Lock} lock Supplies the current holders and waiters.
 * @param {import('./period.js').Period} period
 * @param {boolean} fitsActivity Narrows the axis to the part of the period that has bars.
 * @param {boolean} isOverdue Keeps the end of the period, to show the time without a run.
 * @param {(period: import('./period.js').Period) => string} urlFor
 */
export function renderTimeline(records, lock, period, fitsActivity, isOverdue, urlFor) {
	const whole = resolvePeriod(period);
	const runs = collectRuns(records, lock).filter((run) => run.to >= whole.from && run.from <= whole.to);
	const bars = runs.flatMap((run) => run.bars);
	const activity = {
		from: bars.reduce((time, bar) => Math.min(time, bar.from), whole.to),
		to: bars.reduce((time, bar) => Math.max(time, bar.to), whole.from),
	};
	const shown = isOverdue ? { from: activity.from, to: whole.to } : activity;
	const fitted = fitsActivity && bars.length > 0 ? resolvePeriod(periodAround(shown)) : whole;
	const axis = { from: Math.max(fitted.from, whole.from), to: fitted.to };
	const length = axis.to - axis.from;
	/** @param {number} time */
	const percent = (time) => Math.min(Math.max((100 * (time - axis.from)) / length, 0), 100);
	/** @type {(bar: Bar, client: string, y: number, height: number | string) => SVGElement[]} */
	const renderBar = (bar, client, y, height) => {
		const x = Math.min(percent(bar.from), 100 - minBarWidth);
		const width = Math.max(percent(bar.to) - x, minBarWidth);
		const text = `${client}${bar.label}, ${formatInterval(bar)} (${formatDuration(bar.to - bar.from)})`;
		const title = svg('title', {}, escapeInvisible(text));
		const rect = svg('rect', { class: bar.kind, x: `${x}%`, width: `${width}%`, y, height }, title);
		const symbol = symbols[bar.kind];
		return symbol ? [rect, svg('text', { class: bar.kind, x: `${x + width}%`, dx: 2, y: y + 13 }, symbol)] : [rect];
	};
	/** @param {import('./lanes.js').Lane} lane */
	const renderLane = ({ label, remark, rows }) => {
		const placed = rows.flatMap((row, i) =>
			row.flatMap((run) => run.bars.map((bar) => ({ bar, client: run.client, i }))),
		);
		const shapes = placed
			.filter(({ bar }) => bar.to >= axis.from && bar.from <= axis.to)
			.sort((a, b) => layerOf(a.bar) - layerOf(b.bar))
			.flatMap(({ bar, client, i }) => {
				const height = waitKinds.includes(bar.kind) ? waitHeight : holdHeight;
				const y = i * rowHeight + (rowHeight - height) / 2;
				return renderBar(bar, client ? `${client.identity}: ` : '', y, height);
			});
		const name = escapeInvisible(remark ? `${label} ${remark}` : label);
		const kinds = Map.groupBy(placed, ({ bar }) => legend[bar.kind]);
		const description = [...kinds].map(([kind, list]) => `${kind}: ${list.length}`).join(', ');
		return h(
			'div',
			{ class: 'lane' },
			h('div', { class: 'cell', title: name }, userText(label), remark && h('small', {}, ' ', userText(remark))),
			svg('svg', { height: rows.length * rowHeight, role: 'img', 'aria-label': description }, shapes),
		);
	};
	/** @type {(kind: Bar['kind'], interval?: Interval) => Bar[]} */
	const shade = (kind, interval) =>
		interval && interval.to > axis.from && interval.from < axis.to
			? [{ ...interval, kind, label: legend[kind] }]
			: [];
	const shaded = [...shade('unrecorded', records.beforeStart), ...records.gaps.flatMap((gap) => shade('gap', gap))];
	const gaps = shaded.flatMap((bar) => renderBar(bar, '', 0, '100%'));
	const kinds = new Set([...bars, ...shaded].map((bar) => String(bar.kind)));
	const ticks = findTicks(axis)
		.filter(({ time }) => percent(time) > 8 && percent(time) < 92)
		.map(({ time, label }, i, all) => {
			const x = `${percent(time)}%`;
			const isWideOnly = all.length > maxNarrowLabels && i % 2 === 1;
			const text = svg('text', { class: isWideOnly && 'wide-only', x, y: axisHeight - 6 }, label);
			return svg('g', { class: 'tick' }, svg('line', { x1: x, x2: x, y1: axisHeight, y2: '100%' }), text);
		});
	const canZoom = bars.length > 0 && length > 60_000 && activity.to - activity.from < length / 2;
	const lanes = assignLanes(runs);
	const backdrop = svg('svg', { class: 'backdrop', 'aria-hidden': 'true' }, gaps, ticks);
	return h(
		'figure',
		{ class: 'timeline', 'aria-label': `Timeline for ${formatInterval(axis)}: ${pluralize(lanes.length, 'lane')}` },
		h('div', { class: 'lanes' }, backdrop, lanes.map(renderLane)),
		h(
			'figcaption',
			{},
			Object.entries(legend).map(([kind, text]) => kinds.has(kind) && h('span', { class: `key ${kind}` }, text)),
			h('span', {}, `${formatInterval(axis)}, local time`),
			canZoom && h('a', { href: urlFor(periodAround(activity)) }, 'Zoom to activity'),
		),
	);
}

/**
 * Returns the drawing order of a bar. Short bars are widened, so a later bar could hide the work
 * before it, and especially a failure.
 * @param {Bar} bar
 */
function layerOf({ kind }) {
	if (symbols[kind]) return 2;
	return kind === 'hold' || kind === 'succeeded' ? 1 : 0;
}

/**
 * Returns round local times within an interval. Midnight is labeled with the date.
 * @param {Interval} interval
 */
function findTicks({ from, to }) {
	const day = 86_400_000;
	const minStep = (to - from) / maxTicks;
	const step = tickSteps.find((candidate) => candidate >= minStep) ?? Math.ceil(minStep / day) * day;
	const offset = new Date(to).getTimezoneOffset() * 60_000;
	const ticks = [];
	for (let time = Math.ceil((from - offset) / step) * step + offset; time <= to; time += step) {
		const date = new Date(time);
		ticks.push({ time, label: (time - offset) % day === 0 ? formatDate(date) : formatClock(date, step < 60_000) });
	}
	return ticks;
}
