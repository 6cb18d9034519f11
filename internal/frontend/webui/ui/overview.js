// The overview: cluster health, recent activity and the most contended locks.

import { getJSON } from './api.js';
import { renderCharts } from './chart.js';
import { renderHealth, renderNodes } from './cluster.js';
import { clientLabel, emptyState, lockLink, renderIfAllowed, table } from './components.js';
import { h } from './dom.js';
import { elapsedTime, formatDuration, formatNumber } from './format.js';

/** @typedef {import('../types').Top} Top */

/** @returns {import('./refresh.js').View} */
export const overviewView = () => ({
	title: 'Overview',
	async load(signal) {
		const cluster = getJSON('cluster', {}, signal);
		const sections = await Promise.all([
			renderIfAllowed(cluster, renderHealth),
			renderIfAllowed(getJSON('timeline', {}, signal), (timeline) => renderCharts(timeline, false)),
			renderIfAllowed(getJSON('top', { limit: 10 }, signal), renderContention, true),
			renderIfAllowed(cluster, renderNodes),
		]);
		return sections.flat();
	},
});

/** @param {Top} top */
function renderContention(top) {
	const period = formatDuration(Math.ceil(top.window_ms / 60_000) * 60_000);
	const columns = [
		{ title: 'Lock' },
		{ title: 'Total wait', numeric: true },
		{ title: 'Waiting now', numeric: true },
		{ title: 'Longest wait', numeric: true, wideOnly: true },
		{ title: 'Grants', numeric: true, wideOnly: true },
		{ title: 'Held by', wideOnly: true },
	];
	const rows = top.locks.map((lock) => ({
		key: lock.name,
		cells: [
			lockLink(lock.name),
			formatDuration(lock.waited_ms),
			lock.waiting ? h('span', { class: 'waiter-count' }, formatNumber(lock.waiting)) : '–',
			formatDuration(lock.longest_ms),
			formatNumber(lock.granted),
			lock.held
				? [
						clientLabel(lock),
						' for ',
						elapsedTime(lock.held_ms),
						lock.held > 1 && `, and ${formatNumber(lock.held - 1)} more`,
					]
				: '–',
		],
	}));
	return h(
		'section',
		{ 'aria-labelledby': 'contended' },
		h('h2', { id: 'contended' }, 'Most contended locks ', h('small', {}, `in the last ${period}`)),
		rows.length === 0
			? emptyState('No requests have had to wait. ', h('a', { href: '#/locks' }, 'View all locks'))
			: table('Most contended locks', columns, rows),
	);
}
