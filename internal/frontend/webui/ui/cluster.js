// How the cluster is, and its nodes.

import { h, user } from './dom.js';
import { bytes, count, duration, number } from './format.js';
import { table } from './parts.js';

/**
 * @typedef {import('../shapes').Cluster} Cluster
 * @typedef {{ bad: boolean, found: string, remedy: string }} Finding
 */

/**
 * Says what is wrong, the worst first.
 * @param {Cluster} cluster
 * @returns {Finding[]}
 */
function findings({ status, gossip, health, restricted }) {
	/** @type {[boolean, Finding][]} */
	const all = [
		[restricted ? !status.leader : !health, { bad: true, found: 'No leader is known: no lock can be granted or released.', remedy: 'More than half of the voters must run and reach each other. On a node, lockd doctor says what is wrong.' }],
		[Boolean(status.disk?.full), { bad: true, found: `The disk of ${status.node} is full: it takes nothing new.`, remedy: 'Make room on it.' }],
	];
	const { voters = 0, margin = 0, servers = [] } = health ?? {};
	const unfit = servers.filter((s) => !s.fit).map((s) => status.nodes.find((n) => n.id === s.id)?.name ?? s.id);
	const builds = new Set(nodesOf({ status, gossip, health }).map((n) => n.build).filter(Boolean));
	all.push(
		[unfit.length > 0, { bad: true, found: `${unfit.join(', ')} ${unfit.length > 1 ? 'do' : 'does'} not answer, or cannot keep up.`, remedy: 'Look at the log there. One that is lost for good: lockd cluster remove NODE' }],
		[voters > 1 && margin === 0 && !unfit.length, { bad: false, found: 'No other voter may fail now.', remedy: 'Three voters tolerate the loss of one, five of two.' }],
		[builds.size > 1, { bad: false, found: `The nodes run different versions: ${[...builds].join(', ')}.`, remedy: 'Finish the upgrade.' }],
		[Boolean(status.grants_in_ms), { bad: false, found: `The cluster was restored, and grants nothing for another ${duration(status.grants_in_ms ?? 0)}.`, remedy: 'Wait: whoever held a lock before must notice first that it is gone.' }],
	);
	return all.filter(([is]) => is).map(([, finding]) => finding);
}

/** @param {Cluster} cluster */
export function health(cluster) {
	const { status, health: known } = cluster;
	const wrong = findings(cluster);
	const bad = wrong.some((f) => f.bad);
	return [
		h('h1', { tabindex: -1, class: bad ? 'bad' : wrong.length ? 'warn' : 'well' }, bad ? 'Something is wrong' : wrong.length ? 'It works, with a warning' : 'All is well'),
		cluster.restricted && h('p', { class: 'lead' }, 'This checks only for a leader. Node health needs the admin right.'),
		known && h('p', { class: 'lead' }, known.voters === 1 ? 'One node, on its own.'
			: `${number(known.healthy_voters)} of ${number(known.voters)} voters are well; ${known.margin < 0 ? 'too few to decide anything.' : `${known.margin ? `${number(known.margin)} more` : 'no other'} may fail.`}`),
		wrong.length > 0 && h('ul', { class: 'findings' }, wrong.map((f) => h('li', { class: f.bad ? 'bad' : 'warn' }, user(f.found), h('p', {}, f.remedy)))),
		h('dl', { class: 'facts' }, Object.entries({ Locks: status.locks, Holds: status.holds, Waiting: status.waiters, Sessions: status.sessions })
			.flatMap(([name, n]) => (n === undefined ? [] : h('div', {}, h('dt', {}, name), h('dd', {}, number(n)))))),
	];
}

/**
 * Puts together what the node, its leader and gossip know of each node.
 * @param {Cluster} cluster
 */
function nodesOf({ status, gossip, health }) {
	return status.nodes.map((n) => {
		const server = health?.servers.find((s) => s.id === n.id);
		const heard = gossip.find((g) => g.id === n.id);
		return {
			name: n.name, fit: server?.fit ?? true, behind: server?.behind,
			role: server?.role ?? (n.name === status.leader ? 'leader' : n.voter ? 'voter' : 'learner'),
			state: server ? (server.fit ? 'well' : server.silent_ms ? `silent for ${duration(server.silent_ms)}` : 'unwell') : (heard?.status ?? 'not known'),
			build: heard?.build ?? (n.name === status.node ? status.version : ''),
		};
	});
}

/** @param {Cluster} cluster */
export function nodes(cluster) {
	const { status } = cluster;
	const free = status.disk?.free_bytes ?? 0;
	return h('section', { 'aria-labelledby': 'nodes' },
		h('h2', { id: 'nodes' }, 'Nodes'),
		table('Nodes of the cluster', [{ title: 'Node' }, { title: 'Role' }, { title: 'State' }, { title: 'Behind', number: true }, { title: 'Version', wide: true }],
			nodesOf(cluster).map((n) => ({
				key: n.name,
				cells: [user(n.name), n.role, h('span', { class: !n.fit && 'bad' }, n.state), n.behind === undefined ? '–' : n.behind ? count(n.behind, 'entry', 'entries') : '0', user(n.build || '–')],
			}))),
		h('p', { class: 'note' }, 'This page comes from ', user(status.node), free > 0 && `, whose disk has ${bytes(free)} free`, '.'));
}
