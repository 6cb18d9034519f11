// A timeline of the holds and waits of one lock. The tables on the same page list the same data.

import { serverNow } from './api.js';
import { escapeInvisible, h, svg } from './dom.js';
import { formatClock, formatDate, formatDuration, formatInterval, pluralize } from './format.js';
import { periodAround, resolvePeriod } from './period.js';
import { endSeverity, toInterval } from './records.js';

/**
 * @typedef {import('./period.js').Interval} Interval
 * @typedef {Interval & { kind: keyof typeof legend, label: string, isExclusive?: boolean }} Bar
 */

// The keys are also class names.
const legend = {
	hold: 'hold',
	lost: 'expired or broken',
	summary: 'summarized holds',
	wait: 'wait',
	failed: 'failed wait',
	gap: 'records may be missing',
	unrecorded: 'before the history starts',
};

// Sizes in pixels.
const laneHeight = 18;
const titleHeight = 22;
const axisHeight = 24;

const maxLanes = 8; // further concurrent bars overlap in the last lane
const minBarWidth = 0.5; // in percent, so that short holds stay visible
const maxTicks = 7;
const maxNarrowLabels = 4; // with more ticks, a narrow screen labels every other one
const tickSteps = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 14_400, 21_600, 43_200, 86_400].map(
	(seconds) => seconds * 1000,
);

/**
 * @param {import('./records.js').Records} records
 * @param {import('../types').Lock} lock Supplies the current holders and waiters.
 * @param {import('./period.js').Period} period
 * @param {boolean} fitsActivity Narrows the axis to the part of the period that has bars.
 * @param {(period: import('./period.js').Period) => string} urlFor
 */
export function renderTimeline(records, lock, period, fitsActivity, urlFor) {
	const whole = resolvePeriod(period);
	const bars = collectBars(records, lock).filter((bar) => bar.to >= whole.from && bar.from <= whole.to);
	const activity = {
		from: bars.reduce((time, bar) => Math.min(time, bar.from), whole.to),
		to: bars.reduce((time, bar) => Math.max(time, bar.to), whole.from),
	};
	const fitted = fitsActivity && bars.length > 0 ? resolvePeriod(periodAround(activity)) : whole;
	const axis = { from: Math.max(fitted.from, whole.from), to: fitted.to };
	const length = axis.to - axis.from;
	/** @param {number} time */
	const percent = (time) => Math.min(Math.max((100 * (time - axis.from)) / length, 0), 100);
	/** @type {(bar: Bar, y: number, height: number) => SVGElement} */
	const renderBar = (bar, y, height) => {
		const x = Math.min(percent(bar.from), 100 - minBarWidth);
		const width = Math.max(percent(bar.to) - x, minBarWidth);
		const title = `${escapeInvisible(bar.label)}, ${formatInterval(bar)} (${formatDuration(bar.to - bar.from)})`;
		return svg('rect', { class: bar.kind, x: `${x}%`, width: `${width}%`, y, height }, svg('title', {}, title));
	};
	const waits = bars.filter(({ kind }) => kind === 'wait' || kind === 'failed');
	const holds = bars.filter(({ kind }) => kind !== 'wait' && kind !== 'failed');
	const shapes = [];
	let height = 0;
	for (const [title, group] of Object.entries({ Holds: holds, Waits: waits })) {
		const lanes = assignLanes(group);
		const top = height + titleHeight;
		shapes.push(svg('text', { x: 4, y: top - 6 }, title));
		// Lost holds are rendered last, so that adjacent bars cannot hide them.
		for (const { bar, lane } of lanes.toSorted((a, b) => +(a.bar.kind === 'lost') - +(b.bar.kind === 'lost'))) {
			shapes.push(renderBar(bar, top + lane * laneHeight, laneHeight - 3));
		}
		height = top + laneHeight * lanes.reduce((count, { lane }) => Math.max(count, lane + 1), 1) + 4;
	}
	/** @type {(kind: Bar['kind'], interval?: Interval) => Bar[]} */
	const shade = (kind, interval) =>
		interval && interval.to > axis.from && interval.from < axis.to
			? [{ ...interval, kind, label: legend[kind] }]
			: [];
	const shaded = [...shade('unrecorded', records.beforeStart), ...records.gaps.flatMap((gap) => shade('gap', gap))];
	const gaps = shaded.map((bar) => renderBar(bar, 0, height));
	const kinds = new Set([...bars, ...shaded].map((bar) => String(bar.kind)));
	const ticks = findTicks(axis)
		.filter(({ time }) => percent(time) > 8 && percent(time) < 92)
		.map(({ time, label }, i, all) => {
			const x = `${percent(time)}%`;
			const isWideOnly = all.length > maxNarrowLabels && i % 2 === 1;
			const text = svg('text', { class: isWideOnly && 'wide-only', x, y: height + 18 }, label);
			return svg('g', { class: 'tick' }, svg('line', { x1: x, x2: x, y1: 0, y2: height + 4 }), text);
		});
	const canZoom = bars.length > 0 && length > 60_000 && activity.to - activity.from < length / 2;
	const counts = `${pluralize(holds.length, 'hold')}, ${pluralize(waits.length, 'wait')}`;
	const label = `Timeline for ${formatInterval(axis)}: ${counts}`;
	return h(
		'figure',
		{ class: 'timeline' },
		svg('svg', { height: height + axisHeight, role: 'img', 'aria-label': label }, gaps, ticks, shapes),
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
 * @param {import('./records.js').Records} records
 * @param {import('../types').Lock} lock
 */
function collectBars(records, lock) {
	const now = serverNow();
	const active = lock.holders.filter((holder) => !holder.ended);
	const activeTokens = new Set(active.map((holder) => holder.token));
	/** @type {Bar[]} */
	const bars = [];
	/** @type {(kind: Bar['kind'], from: number, to: number, label: string, mode?: string) => void} */
	const add = (kind, from, to, label, mode) =>
		bars.push({ kind, from, to, label, isExclusive: mode === 'exclusive' });
	const starts = new Map(records.holds.map((hold) => [hold.token, hold.began_ms]));
	for (const hold of records.holds) {
		const { identity, token, mode, began_ms: began, ended_ms: ended, waited_ms: waited, how = '' } = hold;
		if (waited) add('wait', began - waited, began, `${identity} waited`);
		if (ended === undefined || activeTokens.has(token)) continue;
		add(endSeverity[how] ? 'lost' : 'hold', began, ended, `${identity}: ${how}`, mode);
	}
	for (const { identity, token, mode, held_ms: held } of active) {
		add('hold', starts.get(token) ?? now - held, now, `${identity}: still held`, mode);
	}
	for (const summary of records.summaries) {
		const { from, to } = toInterval(summary);
		add('summary', from, to, pluralize(summary.count, 'short hold'));
	}
	for (const summary of records.wait_summaries ?? []) {
		const { from, to } = toInterval(summary);
		add('failed', from, to, pluralize(summary.count, 'failed wait'));
	}
	for (const wait of records.failed_waits)
		add('failed', wait.began_ms, wait.ended_ms, `${wait.identity}: ${wait.outcome}`);
	for (const waiter of lock.waiters) add('wait', now - waiter.waited_ms, now, `${waiter.identity}: still waiting`);
	return bars;
}

/**
 * Places each bar in the first lane in which it overlaps no other bar. Exclusive holds always share
 * a lane, because they can appear to overlap if their times come from different nodes.
 * @param {Bar[]} bars
 */
function assignLanes(bars) {
	const laneEnds = Array(maxLanes).fill(-Infinity);
	return bars
		.toSorted((a, b) => a.from - b.from)
		.map((bar) => {
			const free = bar.isExclusive ? 0 : laneEnds.findIndex((end) => end <= bar.from);
			const lane = free < 0 ? maxLanes - 1 : free;
			laneEnds[lane] = Math.max(laneEnds[lane], bar.to);
			return { bar, lane };
		});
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
