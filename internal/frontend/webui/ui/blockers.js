// Finds the clients that held a lock while another request was waiting for it.

import { serverNow } from './api.js';
import { clientLabel, detail } from './client.js';
import { h } from './dom.js';
import { formatDuration, formatNumber } from './format.js';
import { toInterval } from './period.js';

/**
 * @typedef {import('../types').PastHold} PastHold
 * @typedef {import('./period.js').Interval & { name: string, mode: string, token?: number }} Wait
 * @typedef {object} Blockers
 * @property {{ hold: PastHold, ms: number }[]} clients Ordered by the time for which they blocked.
 * @property {PastHold} [main] A hold of the first client, unless unlisted holds may outweigh it.
 * @property {boolean} isSummarized Whether summarized holds overlap the wait.
 */

// The times of different nodes differ slightly, so a shorter overlap, in milliseconds, is ignored.
const minOverlap = 2;
const maxListedBlockers = 5;

/**
 * Returns the wait that preceded a hold.
 * @param {PastHold} hold
 * @returns {Wait}
 */
export const waitBefore = (hold) => ({ ...hold, from: hold.began_ms - hold.waited_ms, to: hold.began_ms });

/**
 * @param {import('../types').FailedWait} wait
 * @returns {Wait}
 */
export const failedWait = (wait) => ({ ...wait, from: wait.began_ms, to: wait.ended_ms });

/**
 * Returns a function that finds the blockers of a wait among some records.
 * @param {Pick<import('../types').History, 'holds' | 'summaries'>} records
 * @returns {(wait: Wait) => Blockers}
 */
export function blockerFinder(records) {
	const holds = Map.groupBy(records.holds, (hold) => hold.name);
	const summaries = Map.groupBy(records.summaries, (summary) => summary.name);
	const now = serverNow();
	return (wait) => {
		/** @type {(from: number, to: number) => number} */
		const overlap = (from, to) => Math.min(to, wait.to) - Math.max(from, wait.from);
		/** @type {Map<string, Blockers['clients'][number]>} */
		const byClient = new Map();
		for (const hold of holds.get(wait.name) ?? []) {
			const ms = overlap(hold.began_ms, hold.ended_ms ?? now);
			const isCompatible = hold.mode === 'shared' && wait.mode === 'shared';
			if (ms < minOverlap || isCompatible || hold.token === wait.token) continue;
			const key = `${hold.pid} ${hold.host} ${hold.identity}`;
			byClient.set(key, { hold, ms: ms + (byClient.get(key)?.ms ?? 0) });
		}
		const clients = [...byClient.values()].sort((a, b) => b.ms - a.ms);
		const unexplained = clients.reduce((rest, { ms }) => rest - ms, wait.to - wait.from);
		const periods = summaries.get(wait.name)?.map(toInterval) ?? [];
		return {
			clients,
			main: clients[0]?.ms >= unexplained ? clients[0].hold : undefined,
			isSummarized: periods.some(({ from, to }) => overlap(from, to) > 0),
		};
	};
}

/**
 * Renders the client that blocked a wait for the longest time.
 * @param {Blockers} blockers
 */
export function renderMainBlocker({ clients, main, isSummarized }) {
	if (!main) return [h('span', { class: 'muted' }, isSummarized ? 'summarized holds' : 'unknown')];
	const others = clients.length - 1;
	return [clientLabel(main, true), others > 0 && h('small', { class: 'muted' }, ` and ${formatNumber(others)} more`)];
}

/** @param {Blockers} blockers */
export const blockerDetails = ({ clients }) => [
	...clients
		.slice(0, maxListedBlockers)
		.map(({ hold, ms }) => detail(`Blocked for ${formatDuration(ms)} by`, clientLabel(hold))),
	detail('Further blockers', clients.length > maxListedBlockers && formatNumber(clients.length - maxListedBlockers)),
];
