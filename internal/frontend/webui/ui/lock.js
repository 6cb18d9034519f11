// One lock: who holds it, who waits and why, and its past.

import { ask, lockPath, me } from './api.js';
import { breakHold, broken } from './break.js';
import { h, plain, user } from './dom.js';
import { clock, count, duration, lasting, number } from './format.js';
import { empty, part, path, person, table } from './parts.js';
import { plots } from './plot.js';

/**
 * @typedef {import('../shapes').Lock} Lock
 * @typedef {import('../shapes').History} History
 * @typedef {import('./dom.js').Child} Child
 */

const pastFor = 15_000; // milliseconds after which the past is read again, for which all nodes are asked

/**
 * @param {string} name
 * @returns {import('./follow.js').View}
 */
export function lock(name) {
	/** @type {{ of: string, at: number, parts: Child[] }} */
	let past = { of: '', at: 0, parts: [] };
	return {
		title: plain(name),
		watch: { name },
		async load(signal) {
			/** @type {Lock} */
			const l = await ask(lockPath(name), {}, signal);
			const { rules, may = [] } = await me();
			const mayBreak = !rules || may.some(({ verb, prefix }) => verb === 'break' && name.startsWith(prefix));
			const holds = l.holders.map((x) => x.token + (x.ended ?? '')).join();
			if (past.of !== holds || Date.now() - past.at > pastFor) {
				const parts = await Promise.all([
					part(ask('timeline', { name }, signal), (t) => plots(t, true)), part(ask(`${lockPath(name)}/history`, {}, signal), history, true),
				]);
				past = { of: holds, at: Date.now(), parts: parts.flat() };
			}
			return [
				path(name.slice(0, name.lastIndexOf('/') + 1)),
				h('h1', { tabindex: -1, class: name.length > 80 && 'long' }, user(name)),
				h('p', { class: 'hidden', role: 'status' }, `${l.held ? `held by ${l.holders.map((x) => plain(x.identity)).join(', ')}` : 'free'}, ${number(l.waiting)} waiting`),
				...why(l),
				l.holders.length > 0 && holders(l, mayBreak),
				l.waiting > 0 && queue(l),
				...past.parts,
			];
		},
	};
}

/** @param {Lock} l */
function why(l) {
	const first = l.holders[0];
	const { obstacle, text, expected_ms: expected, holds } = l.why;
	return [
		h('p', { class: 'lead' }, obstacle === 'none' ? free(l)
			: obstacle !== 'held' || !first ? [user(text), '.'] : [
				l.slots ? `All ${number(l.slots)} slots are taken, by ` : 'Held by ', person(first), ' for ', lasting(first.held_ms),
				l.held > 1 && ` and ${number(l.held - 1)} more`, l.waiting ? `; ${number(l.waiting)} ${l.waiting === 1 ? 'waits' : 'wait'}.` : '. Nobody waits.',
			]),
		obstacle !== 'none' && holds > 0 && h('p', { class: 'note' }, expected ? `A request that came now would wait for about ${duration(expected)}, if holds take as long as the last ${number(holds)}.`
			: `Nobody can tell how long a request would wait: it is held for longer than any of the last ${number(holds)} times.`),
	];
}

/** @param {Lock} l */
function free(l) {
	const what = l.slots ? `${number(l.slots - l.held)} of ${count(l.slots, 'slot')} free` : l.held ? 'There is room beside those who hold it' : 'It is free';
	return `${what}: a request would be granted now.`;
}

/**
 * @param {Lock} l
 * @param {boolean} mayBreak
 */
function holders(l, mayBreak) {
	const unusual = l.holders.some((x) => x.mode !== 'exclusive');
	return h('section', { 'aria-labelledby': 'holders' },
		h('h2', { id: 'holders' }, l.held > 1 ? `${number(l.held)} holders` : 'Holder'),
		table('Holders', [{ title: 'Who' }, unusual && { title: 'Mode', wide: true }, { title: 'Held for', number: true }, { title: 'Ends', wide: true },
			{ title: 'Token', number: true, wide: true }, mayBreak && { title: 'Break', number: true, plain: true }],
		l.holders.map((x) => ({
			key: String(x.token),
			cells: [[person(x), x.value && h('small', { class: 'value' }, user(x.value))], x.mode, lasting(x.held_ms), ends(x), String(x.token),
				!x.ended && (broken.has(x.token) ? 'told to stop' : h('button', { type: 'button', class: 'quiet', 'aria-label': `Break the hold of ${plain(x.identity)}`, onclick: () => breakHold(l, x) }, 'Break…'))],
		}))),
		l.held > l.holders.length && h('p', { class: 'note' }, `These are the first ${number(l.holders.length)}.`));
}

/** @param {import('../shapes').Holder} x */
function ends(x) {
	if (x.ended) return `${x.ended}; the lock stays taken for ${duration(x.left_ms ?? 0)}`;
	return x.lease ? `in ${duration(x.left_ms ?? 0)}, unless renewed` : 'with its session';
}

/** @param {Lock} l */
const queue = (l) => h('section', { 'aria-labelledby': 'queue' },
	h('h2', { id: 'queue' }, 'Queue ', h('small', {}, count(l.waiting, 'request'))),
	table('Requests that wait, the next one first', [{ title: 'Place' }, { title: 'Who' }, { title: 'Waits for', number: true }, { title: 'Gives up', wide: true }],
		l.waiters.map((w, i) => ({
			key: `${w.identity} ${w.host} ${w.pid} ${i}`, cells: [i + 1, person(w), lasting(w.waited_ms), w.left_ms ? `in ${duration(w.left_ms)}` : 'never'],
		}))),
	l.waiting > l.waiters.length && h('p', { class: 'note' }, `These are the first ${number(l.waiters.length)}.`));

/** @param {History} past */
function history(past) {
	const over = past.holds.filter((x) => x.ended).toReversed();
	return h('section', { 'aria-labelledby': 'past' },
		h('h2', { id: 'past' }, 'Who held it before'),
		over.length === 0 ? empty(`This node remembers no hold that has ended since ${clock(new Date(past.since))}.`)
			: table('Holds that have ended, the last one first', [{ title: 'Who' }, { title: 'From' }, { title: 'For', number: true }, { title: 'How it ended', wide: true }],
				over.map((x) => ({
					key: String(x.token),
					cells: [person(x), clock(new Date(x.began), true), duration(Date.parse(x.ended ?? '') - Date.parse(x.began)), x.how ?? ''],
				}))));
}
