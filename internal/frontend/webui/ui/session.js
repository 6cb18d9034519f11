// The detail view of a session: its client, liveness, holds and waits.

import { clientLabel, describeContact, livenessBadge, originDetails } from './client.js';
import { emptyState, historyURL, lockLinks, note, section, viewURL } from './components.js';
import { readState } from './connection.js';
import { escapeInvisible, h, userText } from './dom.js';
import { elapsedTime, formatDuration } from './format.js';
import { table } from './table.js';

/**
 * @typedef {import('../types').SessionDetail} SessionDetail
 * @typedef {import('./dom.js').Child} Child
 */

/**
 * @param {string} id
 * @returns {import('./refresh.js').View}
 */
export const sessionView = (id) => ({
	title: `Session ${escapeInvisible(id)}`,
	maxInterval: 2_000,
	async load(signal) {
		/** @type {SessionDetail | undefined} */
		const session = await readState(`sessions/${encodeURIComponent(id)}`, {}, signal).catch((e) =>
			e.status === 404 ? undefined : Promise.reject(e),
		);
		return [
			h('nav', { class: 'breadcrumbs', 'aria-label': 'Path' }, h('a', { href: '#/sessions' }, 'All sessions')),
			h('h1', { tabindex: -1, class: 'long' }, 'Session ', userText(id)),
			...(session ? renderSession(session) : [renderEnded()]),
		];
	},
});

const renderEnded = () =>
	h(
		'p',
		{ class: 'lead' },
		'This session has ended or does not exist. The ',
		h('a', { href: historyURL({}) }, 'history'),
		' shows how its holds ended.',
	);

/** @param {SessionDetail} session */
function renderSession(session) {
	const contact = h('small', { class: 'detail' }, describeContact(session.liveness));
	/** @type {[string, Child | Child[]][]} */
	const facts = [
		['Client', [clientLabel(session), ...originDetails(session)]],
		['Liveness', [livenessBadge(session.liveness), contact]],
		['TTL', formatDuration(session.ttl_ms)],
		['Disconnect grace', session.grace_ms && formatDuration(session.grace_ms)],
	];
	const holdColumns = [
		{ title: 'Lock', wraps: true },
		{ title: 'Mode' },
		{ title: 'Held for', numeric: true },
		{ title: 'Token', numeric: true, wideOnly: true },
	];
	const holds = session.holds.map((hold) => ({
		key: String(hold.token),
		cells: [lockLinks(hold.names), userText(hold.mode), elapsedTime(hold.held_ms), String(hold.token)],
	}));
	const waitColumns = [{ title: 'Lock', wraps: true }, { title: 'Mode' }, { title: 'Waiting for', numeric: true }];
	const waits = session.waits.map((wait) => ({
		key: wait.names.join(),
		cells: [lockLinks(wait.names), userText(wait.mode), elapsedTime(wait.waited_ms)],
	}));
	return [
		h(
			'dl',
			{ class: 'facts' },
			facts.flatMap(([name, value]) => (value ? [h('dt', {}, name), h('dd', {}, value)] : [])),
		),
		session.more &&
			note(
				'The session has more holds or waits than this page shows. ',
				h('a', { href: viewURL('/locks', { find: session.identity, by: 'holder' }) }, 'List all of its locks'),
			),
		section('holds', 'Holds', holds.length ? table('Holds', holdColumns, holds) : emptyState('None.')),
		section('waits', 'Waits', waits.length ? table('Waits', waitColumns, waits) : emptyState('None.')),
	];
}
