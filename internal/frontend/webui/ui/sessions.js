// The list of client sessions, grouped by host.

import { originDetails, renderLiveness, sessionURL } from './client.js';
import { emptyState, table } from './components.js';
import { escapeInvisible, h, userText } from './dom.js';
import { formatDuration, pluralize } from './format.js';
import { readState } from './stale.js';

const pageSize = 1000;
const maxExpandedHosts = 5; // with more hosts than this, all groups start collapsed

/**
 * @param {URLSearchParams} params
 * @returns {import('./refresh.js').View}
 */
export const sessionsView = (params) => ({
	title: 'Sessions',
	async load(signal) {
		const after = params.get('after') ?? undefined;
		/** @type {import('../types').Sessions} */
		const page = await readState('sessions', { limit: pageSize, after }, signal);
		// Sort the hosts by number of failing sessions, then by number of sessions, then by name.
		const hosts = [...Map.groupBy(page.sessions, (s) => s.host)].sort(
			([hostA, a], [hostB, b]) =>
				countFailing(b) - countFailing(a) || b.length - a.length || (hostA < hostB ? -1 : 1),
		);
		return [
			h('h1', { tabindex: -1 }, 'Sessions'),
			h(
				'p',
				{ class: 'lead' },
				"A session owns a client's locks. It expires if no keepalive arrives within its TTL.",
			),
			hosts.length === 0 && emptyState('No active sessions. Try: ', h('code', {}, 'lockd lock demo -- sleep 60')),
			...hosts.map(([host, sessions]) => renderHost(host, sessions, hosts.length <= maxExpandedHosts)),
			(after || page.next) &&
				h(
					'nav',
					{ class: 'pagination', 'aria-label': 'Pages' },
					after && h('a', { href: '#/sessions' }, 'First page'),
					page.next &&
						h(
							'a',
							{ href: `#/sessions?${new URLSearchParams({ after: String(page.next) })}`, rel: 'next' },
							'Next page',
						),
				),
		];
	},
});

/** @param {import('../types').Session[]} sessions */
const countFailing = (sessions) =>
	sessions.filter((s) => s.liveness?.state === 'disconnected' || s.liveness?.state === 'unresponsive').length;

/**
 * @param {string} host
 * @param {import('../types').Session[]} sessions
 * @param {boolean} expanded
 */
function renderHost(host, sessions, expanded) {
	const locksURL = `#/locks?${new URLSearchParams({ find: host, by: 'host' })}`;
	const columns = [
		{ title: 'Client' },
		{ title: 'Liveness' },
		{ title: 'PID', numeric: true },
		{ title: 'TTL', numeric: true },
		{ title: 'Session', wideOnly: true },
	];
	const rows = sessions.map((s) => ({
		key: s.id,
		cells: [
			[h('a', { href: sessionURL(s.id) }, userText(s.identity || 'unnamed client')), ...originDetails(s)],
			renderLiveness(s.liveness),
			s.pid || '',
			formatDuration(s.ttl_ms),
			h('code', {}, userText(s.id)),
		],
	}));
	const failing = countFailing(sessions);
	return h(
		'details',
		{ class: 'host', 'data-key': host, open: expanded },
		h(
			'summary',
			{},
			h('strong', {}, host ? userText(host) : 'Unknown host'),
			' ',
			h('span', {}, pluralize(sessions.length, 'session')),
			failing > 0 && [' ', h('span', { class: 'badge critical' }, `${failing} disconnected or unresponsive`)],
		),
		host && h('p', { class: 'note' }, h('a', { href: locksURL }, 'Locks held on this host')),
		table(`Sessions on ${escapeInvisible(host)}`, columns, rows, 'stacked'),
	);
}
