// Asks the node's JSON API.

/**
 * @typedef {import('../shapes').Problem} Problem
 * @typedef {import('../shapes').Me} Me
 */

const kept = 'lockd-credential'; // for as long as the tab is open

/** An answer that is a refusal. Its message is what the server says. */
export class Refusal extends Error {
	/**
	 * @param {number} status
	 * @param {Problem} problem
	 */
	constructor(status, problem) {
		super(problem.detail || `The node answered with status ${status}.`);
		this.status = status;
	}
}

export const hasCredential = () => sessionStorage.getItem(kept) !== null;

/** @param {string} credential empty: none */
export function keepCredential(credential) {
	if (credential) sessionStorage.setItem(kept, credential);
	else sessionStorage.removeItem(kept);
	known = undefined;
}

/** @typedef {Record<string, string | number | undefined>} Query */

/**
 * @param {string} path below /v1, its parts encoded
 * @param {Query} query
 * @param {RequestInit} options
 */
async function request(path, query, options) {
	const given = Object.entries(query).filter(([, value]) => value !== undefined).map(([key, value]) => [key, String(value)]);
	const headers = new Headers(options.headers);
	const credential = sessionStorage.getItem(kept);
	if (credential !== null) headers.set('Authorization', `Bearer ${credential}`);
	/** @type {Response} */
	let answer;
	try {
		answer = await fetch(`v1/${path}${given.length ? `?${new URLSearchParams(given)}` : ''}`, { ...options, headers });
	} catch (e) {
		if (options.signal?.aborted) throw e;
		throw new Error('The node does not answer.');
	}
	if (!answer.ok) throw new Refusal(answer.status, await answer.json().catch(() => ({})));
	return answer;
}

/**
 * Reads something.
 * @param {string} path
 * @param {Query} [query]
 * @param {AbortSignal} [signal]
 * @returns {Promise<any>} of the shape that the caller knows
 */
export const ask = async (path, query = {}, signal) => (await request(path, query, { signal })).json();

/** @type {Promise<Me> | undefined} */
let known;

/**
 * Asks who one is, and what one may do. The answer is kept.
 * @returns {Promise<Me>}
 */
export const me = () => (known ??= ask('me').catch((e) => {
	known = undefined;
	throw e;
}));

/**
 * Changes something.
 * @param {string} path
 * @param {object} body
 */
export const order = async (path, body) =>
	(await request(path, {}, { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(body) })).json();

/** @param {string} name */
export const lockPath = (name) => `locks/${encodeURIComponent(name)}`;

/**
 * Watches locks. It returns when the watch is in force, with what ends when something has happened.
 * @param {Query} query
 * @param {AbortSignal} signal
 * @returns {Promise<{ event: Promise<void> }>}
 */
export async function watch(query, signal) {
	const answer = await request('watch', query, { signal });
	return { event: firstEvent(answer) };
}

/** @param {Response} answer server-sent events, of which lines that begin with a colon are comments */
async function firstEvent(answer) {
	const reader = answer.body?.pipeThrough(new TextDecoderStream()).getReader();
	let text = '';
	while (reader && !/^data:/m.test(text)) {
		const { done, value } = await reader.read();
		if (done) throw new Error('The node has ended the watch.');
		text = text.slice(text.lastIndexOf('\n') + 1) + value;
	}
}
