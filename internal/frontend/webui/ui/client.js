// Components that describe a client: its name, origin and liveness.

import { h, userText } from './dom.js';
import { formatDuration } from './format.js';

/**
 * @typedef {import('../types').ClientInfo} ClientInfo
 * @typedef {import('../types').Liveness} Liveness
 * @typedef {import('./dom.js').Child} Child
 */

/** @type {Record<string, string | undefined>} */
const livenessSeverity = { connected: 'healthy', unresponsive: 'critical', disconnected: 'critical' };

/** @param {string} id */
export const sessionURL = (id) => `#/session/${encodeURIComponent(id)}`;

/**
 * Reports whether an identity is HOST:PID, which has a random suffix in a container.
 * @param {ClientInfo} client
 */
export const hasDefaultIdentity = ({ identity, host, pid }) => identity.startsWith(`${host}:${pid}`);

/**
 * Renders a client's identity, followed by its host and PID unless the identity includes them. A
 * default identity is followed by the program. The identity links to the session, if there is one.
 * @param {ClientInfo & import('../types').Origin} client
 * @param {boolean} [isBrief] Omits the host and PID.
 */
export function clientLabel(client, isBrief = false) {
	const { identity, host, pid, session, program } = client;
	const name = userText(identity || 'unnamed client');
	const isRedundant = isBrief || !host || identity.includes(pid ? `${host}:${pid}` : host);
	return h(
		'span',
		{ class: 'client' },
		session ? h('a', { href: sessionURL(session) }, name) : name,
		!isRedundant && h('small', {}, ' on ', userText(host), pid > 0 && `, pid\u00a0${pid}`),
		hasDefaultIdentity(client) && program && h('small', {}, ' ', userText(program)),
	);
}

/**
 * Renders a line of secondary information, or nothing if the value is empty.
 * @param {string} label
 * @param {Child | Child[]} value A string is treated as untrusted text.
 */
export const detail = (label, value) =>
	Boolean(value) &&
	h('small', { class: 'detail' }, `${label}: `, typeof value === 'string' ? userText(value) : value);

/** @param {import('../types').Origin} origin */
export const originDetails = ({ program, account, trace_id: traceID }) => [
	detail('Program', program),
	detail('Authenticated identity', account),
	detail('Trace', traceID),
];

/**
 * Reports whether a hold is a key without an expiry. Every other lease has a remaining time.
 * @param {Liveness | undefined} liveness
 */
export const neverExpires = (liveness) => liveness?.state === 'lease' && !liveness.expires_in_ms;

/** @param {Liveness | undefined} liveness */
export const isFailing = (liveness) => liveness?.state === 'disconnected' || liveness?.state === 'unresponsive';

/**
 * Returns the name of a hold that has no session.
 * @param {{ key?: boolean, program?: string }} holder
 */
export function leaseNoun({ key, program }) {
	if (!key) return 'lease';
	if (program === 'redis') return 'Redis key';
	return program === 'kubernetes' ? 'Kubernetes Lease' : 'gateway key';
}

/**
 * @param {Liveness | undefined} liveness
 * @param {string} [noun] Replaces the state "lease".
 */
export function livenessBadge(liveness, noun = neverExpires(liveness) ? 'no expiry' : 'lease') {
	const state = liveness?.state ?? 'unknown';
	const text = state === 'lease' ? noun : state;
	return h('span', { class: `badge ${livenessSeverity[state] ?? 'neutral'}` }, userText(text));
}

/**
 * Returns a phrase such as "last keepalive 4s ago, expires in 11s".
 * @param {Liveness | undefined} liveness
 * @param {number} [heldMs] Age of the hold, which reveals whether a lease was ever renewed.
 */
export function describeContact(liveness, heldMs = Infinity) {
	if (!liveness) return '';
	const { state, keepalive_age_ms: age, disconnected_ms: disconnected, expires_in_ms: remaining } = liveness;
	const ago = `${formatDuration(age)} ago`;
	if (neverExpires(liveness)) return `granted ${ago}, no expiry`;
	const renewal = age >= heldMs ? `granted ${ago}, never renewed` : `last renewed ${ago}`;
	return [
		disconnected && `connection closed ${formatDuration(disconnected)} ago`,
		state !== 'unknown' && (state === 'lease' ? renewal : `last keepalive ${ago}`),
		remaining && `expires in ${formatDuration(remaining)}${state === 'connected' ? ' without another' : ''}`,
	]
		.filter(Boolean)
		.join(', ');
}

/**
 * Renders who requested a break, and why.
 * @param {import('../types').Break} request
 * @returns {Child[]}
 */
export const describeBreak = ({ by, account, reason }) => [
	'by ',
	userText(by || 'an unnamed client'),
	...(account ? [' (authenticated as ', userText(account), ')'] : []),
	...(reason ? [': “', userText(reason), '”'] : []),
];
