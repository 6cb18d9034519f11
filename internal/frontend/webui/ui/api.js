// Client for the node's JSON API.

/**
 * @typedef {import('../types').Problem} Problem
 * @typedef {import('../types').Me} Me
 * @typedef {Record<string, string | number | undefined>} Query
 */

// The credential is kept in sessionStorage, so it is discarded when the tab is closed. The key
// includes the path, because a proxy can publish several clusters under one origin.
const credentialKey = `lockd-credential:${location.pathname}`;

/** @type {Promise<Me> | undefined} */
let cachedMe;

// The node's clock minus the browser's clock, in milliseconds. The Date header has a resolution of
// one second, so small offsets are ignored.
let clockOffset = 0;
const minClockOffset = 2_000;

/** Returns the time on the node's clock, in Unix milliseconds. */
export const serverNow = () => Date.now() + clockOffset;

/** An error response from the API. Its message is the server's error text. */
export class ApiError extends Error {
	/**
	 * @param {number} status
	 * @param {Problem} problem
	 */
	constructor(status, problem) {
		super(problem.detail || `The node responded with status ${status}.`);
		this.status = status;
	}
}

export const hasCredential = () => sessionStorage.getItem(credentialKey) !== null;

/**
 * Stores the credential for later requests. An empty string removes it.
 * @param {string} credential
 */
export function setCredential(credential) {
	if (credential) sessionStorage.setItem(credentialKey, credential);
	else sessionStorage.removeItem(credentialKey);
	cachedMe = undefined;
}

/**
 * Sends a request. Throws an ApiError if the response has an error status.
 * @param {string} path URL-encoded path relative to /v1
 * @param {Query} query
 * @param {RequestInit} options
 */
async function request(path, query, options) {
	const params = Object.entries(query)
		.filter(([, value]) => value !== undefined)
		.map(([key, value]) => [key, String(value)]);
	const headers = new Headers(options.headers);
	const credential = sessionStorage.getItem(credentialKey);
	if (credential !== null) headers.set('Authorization', `Bearer ${credential}`);
	/** @type {Response} */
	let response;
	try {
		response = await fetch(`v1/${path}${params.length ? `?${new URLSearchParams(params)}` : ''}`, {
			...options,
			headers,
		});
	} catch (e) {
		if (options.signal?.aborted) throw e;
		throw new Error('The node is not responding.');
	}
	const offset = Date.parse(response.headers.get('Date') ?? '') - Date.now();
	clockOffset = Math.abs(offset) >= minClockOffset ? offset : 0;
	if (!response.ok) throw new ApiError(response.status, await readProblem(response));
	return response;
}

/**
 * Returns the error in a response. The node's Host and Origin checks respond with plain text, and
 * a proxy responds with its own page.
 * @param {Response} response
 * @returns {Promise<Problem>}
 */
async function readProblem(response) {
	const type = response.headers.get('Content-Type') ?? '';
	if (type.includes('json')) return response.json().catch(() => ({}));
	if (response.status >= 502) return { detail: `The proxy cannot reach the node (status ${response.status}).` };
	return { detail: type.startsWith('text/plain') ? (await response.text()).trim() : '' };
}

/**
 * Sends a GET request and returns the decoded response.
 * @param {string} path
 * @param {Query} [query]
 * @param {AbortSignal} [signal]
 * @returns {Promise<any>}
 */
export const getJSON = async (path, query = {}, signal) => (await request(path, query, { signal })).json();

/**
 * Sends a POST request and returns the decoded response.
 * @param {string} path
 * @param {object} body
 */
export async function postJSON(path, body) {
	const options = { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(body) };
	return (await request(path, {}, options)).json();
}

/**
 * Returns the user's identity and permissions. A successful result is cached.
 * @returns {Promise<Me>}
 */
export const getMe = () =>
	(cachedMe ??= getJSON('me').catch((e) => {
		cachedMe = undefined;
		throw e;
	}));

/**
 * Returns the path and the query for an operation on a lock. A name with slashes or only dots goes
 * into the query, because browsers and proxies normalize paths.
 * @param {string} name
 * @param {'get' | 'history' | 'break'} operation
 * @returns {[string, Query]}
 */
export function lockRequest(name, operation) {
	if (/[/\\;]|^\.+$/.test(name)) return [operation === 'history' ? 'history' : `locks:${operation}`, { name }];
	return [`locks/${encodeURIComponent(name)}${operation === 'get' ? '' : `/${operation}`}`, {}];
}

/**
 * Starts a watch. Resolves once the watch is active, with a promise for its first event.
 * @param {Query} query
 * @param {AbortSignal} signal
 * @returns {Promise<{ event: Promise<void> }>}
 */
export async function watch(query, signal) {
	const response = await request('watch', query, { signal });
	return { event: firstEvent(response) };
}

/**
 * Resolves when a stream of server-sent events has a data line. Comments and IDs are skipped.
 * @param {Response} response
 */
async function firstEvent(response) {
	const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
	let text = '';
	while (reader && !/^data:/m.test(text)) {
		const { done, value } = await reader.read();
		if (done) throw new Error('The node closed the watch.');
		text = text.slice(text.lastIndexOf('\n') + 1) + value;
	}
}
