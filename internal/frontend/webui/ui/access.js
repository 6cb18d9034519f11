// The user's permissions. The node enforces them; the UI only explains what they hide.

import { ApiError } from './api.js';
import { me } from './connection.js';
import { h, userText } from './dom.js';

export const isSignedOut = () => me?.identity === 'anonymous';

/** Every permission for a lock includes the permission to see it. */
const visiblePrefixes = () => (me?.may ?? []).filter(({ verb }) => verb !== 'admin').map(({ prefix }) => prefix);

/**
 * Reports whether the user may see all locks whose names start with a text.
 * @param {string} name
 */
export const canSee = (name) => !me?.rules || visiblePrefixes().some((prefix) => name.startsWith(prefix));

/**
 * @param {'break' | 'watch'} verb
 * @param {string} name
 */
export const may = (verb, name) =>
	!me?.rules || (me.may ?? []).some((grant) => grant.verb === verb && name.startsWith(grant.prefix));

/**
 * Throws the node's error for a request about all locks, if the node would deny it. Each denial
 * would add a line to the audit log.
 */
export function checkSeesAll() {
	if (canSee('')) return;
	throw new ApiError(isSignedOut() ? 401 : 403, { detail: 'this requires the permission to see all locks' });
}

/** Renders a button that opens the sign-in form. */
export const signInButton = (label = 'Sign in') =>
	h('button', { type: 'button', class: 'link', 'data-sign-in': true }, label);

/**
 * Explains which part of a list the permissions hide. Returns nothing if they hide nothing.
 * @param {string} prefix Name prefix of the locks that the list covers.
 * @returns {import('./dom.js').Child[]}
 */
export function describeScope(prefix) {
	if (canSee(prefix)) return [];
	const names = [...new Set(visiblePrefixes())]
		.sort()
		.flatMap((visible, i) => [i > 0 && ' or ', h('code', {}, userText(visible))]);
	const scope = names.length > 0 ? ['only names that start with ', ...names] : ['no locks'];
	if (isSignedOut()) return ['You are not signed in, so this page shows ', ...scope, '. ', signInButton()];
	return ['With your permissions, this page shows ', ...scope, '. ', signInButton('Use another credential')];
}
