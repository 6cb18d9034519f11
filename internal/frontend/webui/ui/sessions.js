// The list of client sessions, grouped by host.

import { describeContact, detail, isFailing, livenessBadge, originDetails, sessionURL } from './client.js';
import { duration, emptyState, lockLinks, viewURL } from './components.js';
import { readState } from './connection.js';
import { paginateAfter } from './controls.js';
import { escapeInvisible, h, userText } from './dom.js';
import { formatNumber, pluralize } from './format.js';
import { table } from './table.js';

/**
 * @typedef {import('../types').Session} Session
 * @typedef {import('../types').SessionDetail} SessionDetail
 */

const pageSize = 1000;
const maxExpandedHosts = 5; // with more hosts than this, healthy groups start collapsed
// The locks of each session take a request, so they are loaded for at most this many sessions.
const maxInspectedSessions = 50;
const maxListedLocks = 3; // per session

/**
 * @param {URLSearchParams} params
 * @returns {import('./refresh.js').View}
 */
export const sessionsView = (params) => ({
	title: 'Sessions',
	async load(signal) {
		const after = params.get('after') ?? '';
		/** @type {import('../types').Sessions} */
		const page = await readState('sessions', { limit: pageSize, after: after || undefined }, signal);
		// Sort the hosts by number of failing sessions, then by number of sessions, then by name.
		const hosts = [...Map.groupBy(page.sessions, (s) => s.host)].sort(
			([hostA, a], [hostB, b]) =>
				countFailing(b) - countFailing(a) || b.length - a.length || (hostA < hostB ? -1 : 1),
		);
		const details = await loadDetails(hosts, signal);
		const groups = hosts.map(([host, list]) => renderHost(host, list, details, hosts.length <= maxExpandedHosts));
		const content = hosts.length > 0 ? groups : renderEmpty(after);
		return [
			h('h1', { tabindex: -1 }, 'Sessions'),
			h(
				'p',
				{ class: 'lead' },
				"A session owns a client's locks. It expires if no keepalive arrives within its TTL.",
			),
			...paginateAfter(content, after, page.next, (cursor) => viewURL('/sessions', { after: cursor })),
		];
	},
});

/** @param {string} after */
const renderEmpty = (after) =>
	after
		? emptyState('No further sessions.')
		: emptyState('No active sessions. Try: ', h('code', {}, 'lockd lock demo -- sleep 60'));

/** @param {Session[]} sessions */
const countFailing = (sessions) => sessions.filter((s) => isFailing(s.liveness)).length;

/**
 * Returns the holds and waits of the first sessions, by ID. Expanded hosts have priority, and then
 * failing sessions.
 * @param {[string, Session[]][]} hosts
 * @param {AbortSignal} signal
 * @returns {Promise<Map<string, SessionDetail | undefined>>}
 */
async function loadDetails(hosts, signal) {
	const expanded = new Set([...document.querySelectorAll('.host[open]')].map((e) => e.getAttribute('data-key')));
	/** @param {Session} s */
	const priority = (s) => 2 * Number(expanded.has(s.host)) + Number(isFailing(s.liveness));
	const sessions = hosts.flatMap(([, list]) => list).sort((a, b) => priority(b) - priority(a));
	const ids = sessions.slice(0, maxInspectedSessions).map((s) => s.id);
	// A session can end after it was listed. Its row then links to its page.
	const details = await Promise.all(
		ids.map((id) => readState(`sessions/${encodeURIComponent(id)}`, {}, signal).catch(() => undefined)),
	);
	return new Map(ids.map((id, i) => [id, details[i]]));
}

/**
 * @param {string} id The session.
 * @param {{ names: string[] }[] | undefined} requests Undefined if they were not loaded.
 * @param {boolean} [hasMore]
 */
function renderLocks(id, requests, hasMore) {
	const href = sessionURL(id);
	if (!requests) return h('a', { href, class: 'muted' }, 'not loaded');
	const names = [...new Set(requests.flatMap((request) => request.names))];
	const omitted = names.length - maxListedLocks;
	const more = `and ${hasMore ? 'at least ' : ''}${formatNumber(omitted)} more`;
	return [...lockLinks(names.slice(0, maxListedLocks)), omitted > 0 && h('a', { href, class: 'muted' }, ` ${more}`)];
}

/**
 * @param {string} host
 * @param {Session[]} sessions
 * @param {Map<string, SessionDetail | undefined>} details
 * @param {boolean} expanded
 */
function renderHost(host, sessions, details, expanded) {
	const locksURL = viewURL('/locks', { find: host, by: 'host' });
	const columns = [
		{ title: 'Client' },
		{ title: 'Liveness' },
		{ title: 'Holds', wraps: true },
		{ title: 'Waits for', wideOnly: true, wraps: true },
		{ title: 'PID', numeric: true, wideOnly: true },
		{ title: 'TTL', numeric: true, wideOnly: true },
	];
	const failingFirst = sessions.toSorted((a, b) => +isFailing(b.liveness) - +isFailing(a.liveness));
	const rows = failingFirst.map((s) => {
		const locks = details.get(s.id);
		return {
			key: s.id,
			cells: [
				h('a', { href: sessionURL(s.id) }, userText(s.identity || 'unnamed client')),
				livenessBadge(s.liveness),
				renderLocks(s.id, locks?.holds, locks?.more),
				renderLocks(s.id, locks?.waits, locks?.more),
				s.pid || '',
				duration(s.ttl_ms),
			],
			details: [detail('Liveness', describeContact(s.liveness)), ...originDetails(s), detail('Session', s.id)],
		};
	});
	const failing = countFailing(sessions);
	return h(
		'details',
		{ class: 'host', 'data-key': host, open: expanded || failing > 0 },
		h(
			'summary',
			{},
			h('strong', {}, host ? userText(host) : 'Unknown host'),
			' ',
			h('span', {}, pluralize(sessions.length, 'session')),
			failing > 0 && [' ', h('span', { class: 'badge critical' }, `${failing} disconnected or unresponsive`)],
		),
		host && h('p', { class: 'note' }, h('a', { href: locksURL }, 'Locks held on this host')),
		table(`Sessions on ${escapeInvisible(host)}`, columns, rows),
	);
}
