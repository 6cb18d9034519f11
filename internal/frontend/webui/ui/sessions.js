// The clients that the cluster knows, by the host on which they run.

import { ask } from './api.js';
import { h, user } from './dom.js';
import { count, duration } from './format.js';
import { command, empty, table } from './parts.js';

/** @typedef {import('../shapes').Sessions} Sessions */

const limit = 1000;
const fewHosts = 5; // are shown with all their sessions

/**
 * @param {URLSearchParams} given
 * @returns {import('./follow.js').View}
 */
export const sessions = (given) => ({
	title: 'Sessions',
	async load(signal) {
		const after = given.get('after') ?? undefined;
		/** @type {Sessions} */
		const found = await ask('sessions', { limit, after }, signal);
		const hosts = [...Map.groupBy(found.sessions, (s) => s.host)].sort(([a, x], [b, y]) => y.length - x.length || (a < b ? -1 : 1));
		return [
			h('h1', { tabindex: -1 }, 'Sessions'),
			h('p', { class: 'lead' }, 'A session keeps the locks of one client. It ends when the cluster has not heard of the client for its TTL.'),
			hosts.length === 0 && empty('No client is connected. Try: ', command('lockd lock demo -- sleep 60')),
			...hosts.map(([host, all]) => h('details', { class: 'host', 'data-key': host, open: hosts.length <= fewHosts },
				h('summary', {}, h('strong', {}, host ? user(host) : 'host not known'), ' ', h('span', {}, count(all.length, 'session'))),
				host && h('p', { class: 'note' }, h('a', { href: `#/locks?${new URLSearchParams({ find: host, by: 'host' })}` }, 'Locks held on this host')),
				table(`Sessions on ${host}`, [{ title: 'Client' }, { title: 'Pid', number: true }, { title: 'TTL', number: true }, { title: 'Session', wide: true }],
					all.map((s) => ({ key: s.id, cells: [user(s.identity), s.pid || '–', duration(s.ttl_ms), h('code', {}, s.id)] }))))),
			(after || found.next) && h('nav', { class: 'pages', 'aria-label': 'Pages' },
				after && h('a', { href: '#/sessions' }, 'First page'),
				found.next && h('a', { href: `#/sessions?${new URLSearchParams({ after: String(found.next) })}`, rel: 'next' }, 'Next page')),
		];
	},
});
