// The cluster health summary and the node table.

import { note, section } from './components.js';
import { h, userText } from './dom.js';
import { formatBytes, formatDuration, formatList, formatNumber, pluralize } from './format.js';
import { sortKey, table } from './table.js';

/**
 * @typedef {import('../types').Cluster} Cluster
 * @typedef {{ critical: boolean, message: string, remedy: string }} Issue
 */

/** @param {string[]} names */
export const describeUnreachable = (names) =>
	`${formatList(names)} ${names.length > 1 ? 'are' : 'is'} unreachable from this node.`;

/**
 * Returns the cluster's problems, most severe first.
 * @param {Cluster} cluster
 * @returns {Issue[]}
 */
function findIssues(cluster) {
	const { status, health, restricted, unreachable = [] } = cluster;
	// The margin is the number of further voter failures that the cluster can tolerate.
	const { voters = 0, margin = 0, servers = [] } = health ?? {};
	const nameOf = (/** @type {{ id: string }} */ s) => status.nodes.find((n) => n.id === s.id)?.name ?? s.id;
	const unhealthy = servers.filter((s) => !s.fit && !s.link_error).map(nameOf);
	const builds = new Set(
		mergeNodes(cluster)
			.map((n) => n.build)
			.filter(Boolean),
	);
	/** @type {Issue[]} */
	const issues = [];
	if (restricted ? !status.leader : !health) {
		issues.push({
			critical: true,
			message: 'The cluster has no leader, so locks cannot be granted or released.',
			remedy: 'A majority of the voters must be running and connected. Run lockd doctor on a node.',
		});
	}
	if (unreachable.length > 0) {
		issues.push({
			critical: true,
			message: describeUnreachable(unreachable),
			remedy: `Start the missing nodes, or restore their connections to ${status.node}.`,
		});
	}
	if (status.disk?.full) {
		issues.push({
			critical: true,
			message: `The disk of ${status.node} is full, so requests that add state are rejected.`,
			remedy: 'Free up disk space on that node.',
		});
	}
	for (const server of servers.filter((s) => s.link_error)) {
		issues.push({
			critical: true,
			message: `${nameOf(server)} ${server.link_error}.`,
			remedy: 'Allow connections between all nodes on the client port.',
		});
	}
	if (unhealthy.length > 0) {
		issues.push({
			critical: true,
			message: `${unhealthy.join(', ')} ${unhealthy.length > 1 ? 'are' : 'is'} unreachable or lagging.`,
			remedy: 'Check the logs. If a node is permanently lost, run lockd cluster remove NODE.',
		});
	}
	if (servers.some((s) => s.overloaded)) {
		issues.push({
			critical: false,
			message: 'The cluster is overloaded, so new acquisitions are delayed.',
			remedy: 'Reduce the rate of lock requests, or use faster disks or CPUs.',
		});
	}
	if (voters > 1 && margin === 0 && servers.every((s) => s.fit)) {
		issues.push({
			critical: false,
			message: 'The cluster cannot tolerate the failure of a voter.',
			remedy: 'Three voters tolerate one failure, and five tolerate two.',
		});
	}
	if (builds.size > 1) {
		issues.push({
			critical: false,
			message: `The nodes run different versions: ${[...builds].join(', ')}.`,
			remedy: 'Finish the upgrade.',
		});
	}
	if (status.grants_in_ms) {
		const remaining = formatDuration(status.grants_in_ms);
		issues.push({
			critical: false,
			message: `The cluster was restored and will not grant locks for another ${remaining}.`,
			remedy: 'Wait. Previous holders need this time to detect that they have lost their locks.',
		});
	}
	const withRules = servers.filter((s) => s.access_rules);
	if (withRules.some((s) => s.access_rules !== withRules[0]?.access_rules)) {
		issues.push({
			critical: false,
			message: `The access rules differ: ${withRules.map((s) => `${s.access_rules} on ${nameOf(s)}`).join('; ')}.`,
			remedy: 'Use the same file on every node, and reload it.',
		});
	}
	for (const { check, message, advice } of health?.warnings ?? []) {
		if (check === 'load') continue; // reported above, once for all nodes
		const remedy = `${advice.charAt(0).toUpperCase()}${advice.slice(1)}.`;
		issues.push({ critical: false, message: `${message}.`, remedy });
	}
	return issues;
}

/** @param {NonNullable<Cluster['health']>} health */
function describeQuorum({ voters, healthy_voters: healthy, margin, servers }) {
	if (voters === 1) return 'The cluster has a single voter.';
	const summary = `${formatNumber(healthy)} of ${formatNumber(voters)} voters are healthy.`;
	if (margin < 0 && servers?.some((s) => s.disk)) return `${summary} Too few voters have a working disk.`;
	if (margin < 0 && servers?.some((s) => s.link_error)) return `${summary} Too few voters serve clients.`;
	if (margin < 0) return `${summary} The cluster has lost its quorum.`;
	if (margin === 0) return `${summary} The cluster cannot tolerate another failure.`;
	return `${summary} The cluster can tolerate ${pluralize(margin, 'failure')}.`;
}

/**
 * @param {Cluster} cluster
 * @param {string} attention A phrase about the holders, jobs and pools that need attention, or ''.
 * @param {number} standbys Number of waiters that are standbys of an election.
 */
export function renderHealth(cluster, attention, standbys) {
	const { status, health } = cluster;
	const issues = findIssues(cluster);
	const severity = issues.some((issue) => issue.critical) ? 'critical' : issues.length ? 'warning' : 'healthy';
	const headings = {
		critical: 'Cluster is unhealthy',
		warning: 'Cluster has warnings',
		healthy: cluster.restricted ? 'Cluster has a leader' : 'Cluster is healthy',
	};
	const issueItems = issues.map(({ critical, message, remedy }) =>
		h('li', { class: critical ? 'critical' : 'warning' }, userText(message), h('p', {}, userText(remedy))),
	);
	const counts = {
		Locks: status.locks,
		Holds: status.holds,
		'Waiting now': status.waiters && Math.max(status.waiters - standbys, 0),
		Standbys: standbys || undefined,
		Sessions: status.sessions,
	};
	const stats = Object.entries(counts).flatMap(([name, n]) =>
		n === undefined ? [] : h('div', {}, h('dt', {}, name), h('dd', {}, formatNumber(n))),
	);
	return [
		h(
			'h1',
			{ tabindex: -1, class: attention && severity === 'healthy' ? 'warning' : severity },
			headings[severity],
			attention && `, ${severity === 'healthy' ? 'but' : 'and'} ${attention}`,
		),
		cluster.restricted && h('p', { class: 'lead' }, 'Node health requires the admin permission.'),
		health && h('p', { class: 'lead' }, describeQuorum(health)),
		issues.length > 0 && h('ul', { class: 'issues' }, issueItems),
		h('dl', { class: 'stats' }, stats),
	];
}

/**
 * Describes a node's health. The field `fit` is true for a healthy node, and `silent_ms` is the
 * time since the node last responded to the leader.
 * @param {{ fit: boolean, silent_ms: number, link_error?: string }} server
 */
function describeServerState(server) {
	if (server.fit) return 'healthy';
	if (server.link_error) return 'cannot forward';
	return server.silent_ms ? `unreachable for ${formatDuration(server.silent_ms)}` : 'unhealthy';
}

/**
 * Combines the local status, the leader's health report and gossip into one record per node.
 * @param {Cluster} cluster
 */
function mergeNodes({ status, gossip, health, versions, unreachable }) {
	const nodes = status.nodes.toSorted((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }));
	return nodes.map((node) => {
		const server = health?.servers.find((s) => s.id === node.id);
		const member = gossip.find((g) => g.id === node.id);
		// Without a leader, the node has just polled the members. Gossip notices a failure later.
		const isUnreachable = unreachable?.includes(node.name);
		const polled = unreachable && (isUnreachable ? 'unreachable' : 'reachable');
		return {
			name: node.name,
			healthy: server?.fit ?? !isUnreachable,
			lag: server?.behind,
			role: server?.role ?? (node.name === status.leader ? 'leader' : node.voter ? 'voter' : 'learner'),
			state: server ? describeServerState(server) : (polled ?? member?.status ?? 'unknown'),
			build: versions?.[node.id ?? ''] ?? member?.build ?? (node.name === status.node ? status.version : ''),
		};
	});
}

/** @param {Cluster} cluster */
export function renderNodes(cluster) {
	const { status } = cluster;
	const freeBytes = status.disk?.free_bytes ?? 0;
	const columns = [
		{ title: 'Node' },
		{ title: 'Role' },
		{ title: 'State' },
		{ title: 'Lag', numeric: true, wideOnly: true },
		{ title: 'Version', wideOnly: true },
	];
	const rows = mergeNodes(cluster).map((node) => ({
		key: node.name,
		cells: [
			userText(node.name),
			node.role,
			h('span', { class: !node.healthy && 'critical' }, node.state),
			node.lag === undefined ? '–' : sortKey(node.lag, node.lag ? pluralize(node.lag, 'entry', 'entries') : '0'),
			userText(node.build || '–'),
		],
	}));
	return section(
		'nodes',
		'Nodes',
		table('Cluster nodes', columns, rows),
		note(
			'Served by ',
			userText(status.node),
			freeBytes > 0 && `, which has ${formatBytes(freeBytes)} of free disk space`,
			'.',
		),
	);
}
