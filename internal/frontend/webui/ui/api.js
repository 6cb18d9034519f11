// Client for the node's JSON API. Every request has a deadline.

/**
 * @typedef {import('../types').Problem} Problem
 * @typedef {Record<string, string | number | undefined>} Query
 */

// The credential is kept in sessionStorage, so it is discarded when the tab is closed. The key
// includes the path, because a proxy can publish several clusters under one origin.
const credentialKey = `lockd-credential:${location.pathname}`;

// The deadline of a request and its response, in milliseconds. The node itself gives up after ten seconds.
const requestTimeout = 12_000;

// The node's clock minus the browser's clock, in milliseconds. The Date header has a resolution of
// one second, so small offsets are ignored.
let clockOffset = 0;
const minClockOffset = 2_000;

/** Returns the time on the node's clock, in Unix milliseconds. */
export const serverNow = () => Date.now() + clockOffset;

export const silenceMessage = 'The node is not responding.';

/** An error response from the node. Its message is the node's error text. */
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
}

/**
 * @typedef {object} Options
 * @property {AbortSignal} [signal]
 * @property {RequestPriority} [priority] A browser opens only six connections, and queues other requests.
 * @property {string} [credential] Replaces the stored credential.
 * @property {object} [body] Makes the request a POST.
 */

/**
 * Sends a request and reads its response. Throws an ApiError if the node rejects the request, and
 * another error if the node cannot be reached.
 * @template T
 * @param {string} path URL-encoded path relative to /v1
 * @param {Query} query
 * @param {Options} options
 * @param {(response: Response) => Promise<T>} read
 */
async function request(path, query, options, read) {
	const { signal, body, priority = 'low', credential = sessionStorage.getItem(credentialKey) } = options;
	const params = new URLSearchParams(
		Object.entries(query).flatMap(([key, value]) => (value === undefined ? [] : [[key, String(value)]])),
	);
	const headers = new Headers(body && { 'Content-Type': 'application/json' });
	if (credential) {
		// A header consists of bytes, and credential files are in UTF-8.
		const bytes = Array.from(new TextEncoder().encode(credential), (byte) => String.fromCharCode(byte));
		headers.set('Authorization', `Bearer ${bytes.join('')}`);
	}
	const deadline = AbortSignal.timeout(requestTimeout);
	/** @type {Error} */
	let error;
	try {
		const response = await fetch(`v1/${path}${params.size ? `?${params}` : ''}`, {
			...(body && { method: 'POST', body: JSON.stringify(body) }),
			headers,
			cache: 'no-store', // a browser's cache would queue this request behind an equal one that hangs
			signal: signal ? AbortSignal.any([signal, deadline]) : deadline,
			priority,
		});
		const offset = Date.parse(response.headers.get('Date') ?? '') - Date.now();
		clockOffset = Math.abs(offset) >= minClockOffset ? offset : 0;
		if (response.ok) return await read(response);
		error = await readError(response);
	} catch (e) {
		const isJunk = e instanceof SyntaxError; // such as the sign-in page of a proxy
		error = new Error(isJunk ? 'The response is not from lockd. Reload the page.' : silenceMessage);
	}
	throw error;
}

/**
 * Returns the error in a response. The node's Host and Origin checks respond with plain text, and
 * a proxy responds with its own page.
 * @param {Response} response
 */
async function readError(response) {
	const { status, headers } = response;
	const type = headers.get('Content-Type') ?? '';
	if (type.includes('json')) return new ApiError(status, await response.json());
	if (status >= 502) return new Error(`The proxy cannot reach the node (status ${status}).`);
	return new ApiError(status, { detail: type.startsWith('text/plain') ? (await response.text()).trim() : '' });
}

/**
 * Sends a request and returns the decoded response.
 * @param {string} path
 * @param {Query} query
 * @param {Options} options
 * @returns {Promise<any>}
 */
export const fetchJSON = (path, query, options) => request(path, query, options, (response) => response.json());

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
export const watch = (query, signal) =>
	request('watch', query, { signal }, async (response) => ({ event: firstEvent(response) }));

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
