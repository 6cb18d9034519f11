// The cluster on one page: how it is, and what is waited for.

import { ask } from './api.js';
import { health, nodes } from './cluster.js';
import { h } from './dom.js';
import { duration, lasting, number } from './format.js';
import { empty, lockLink, part, person, table } from './parts.js';
import { plots } from './plot.js';

/** @typedef {import('../shapes').Top} Top */

/** @returns {import('./follow.js').View} */
export const overview = () => ({
	title: 'Overview',
	async load(signal) {
		const cluster = ask('cluster', {}, signal);
		const parts = await Promise.all([
			part(cluster, health),
			part(ask('timeline', {}, signal), (t) => plots(t, false)),
			part(ask('top', { limit: 10 }, signal), contended, true),
			part(cluster, nodes),
		]);
		return parts.flat();
	},
});

/** @param {Top} top */
function contended(top) {
	const within = duration(Math.ceil(top.window_ms / 60_000) * 60_000);
	return h('section', { 'aria-labelledby': 'contended' },
		h('h2', { id: 'contended' }, 'Most waited for ', h('small', {}, `in the last ${within}`)),
		top.locks.length === 0 ? empty('Nobody has waited for a lock. ', h('a', { href: '#/locks' }, 'See all locks')) : table('Locks that were waited for most',
			[{ title: 'Lock' }, { title: 'Waited', number: true }, { title: 'Waiting now', number: true }, { title: 'Longest', number: true, wide: true },
				{ title: 'Granted', number: true, wide: true }, { title: 'Held by', wide: true }],
			top.locks.map((l) => ({
				key: l.name,
				cells: [lockLink(l.name), duration(l.waited_ms), l.waiting ? h('span', { class: 'waits' }, number(l.waiting)) : '–', duration(l.longest_ms),
					number(l.granted), l.held ? [person(l), ' for ', lasting(l.held_ms), l.held > 1 && `, and ${number(l.held - 1)} more`] : 'nobody'],
			}))));
}
