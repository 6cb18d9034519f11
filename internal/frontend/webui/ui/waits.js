// The section of the overview that lists the longest waits and the clients that caused them.

import { blockerDetails, blockerFinder, failedWait, renderMainBlocker, waitBefore } from './blockers.js';
import { clientLabel, detail } from './client.js';
import { duration, emptyList, historyURL, lockLink, missing, note, timelineLink } from './components.js';
import { h } from './dom.js';
import { toInterval } from './period.js';
import { describeAge, describeLimits, hasUnknownWaits } from './records.js';
import { table } from './table.js';

const visibleRows = 5;

/**
 * Renders the longest wait of each lock, longest first.
 * @param {import('./load-records.js').Records} records
 */
export function renderLongestWaits(records) {
	const findBlockers = blockerFinder(records);
	const since = records.interval.from;
	const listed = [
		...records.holds.map((hold) => ({ client: hold, wait: waitBefore(hold), end: 'granted' })),
		...records.failed_waits
			.filter((wait) => !wait.standby)
			.map((wait) => ({ client: wait, wait: failedWait(wait), end: wait.outcome })),
	]
		.filter(({ client }) => !client.candidate)
		.map((entry) => ({ ...entry.wait, ms: entry.wait.to - entry.wait.from, entry }));
	const summarized = [
		...records.summaries.map((summary) => ({ ...summary, ms: summary.longest_wait_ms })),
		...(records.wait_summaries ?? []).map((summary) => ({ ...summary, ms: summary.longest_ms })),
	].map((summary) => ({ name: summary.name, ms: summary.ms, ...toInterval(summary), entry: undefined }));
	const all = [...listed, ...summarized].filter(({ ms, to }) => ms > 0 && to >= since).sort((a, b) => b.ms - a.ms);
	const longest = [...Map.groupBy(all, (wait) => wait.name).values()].map(([first]) => first);
	const columns = [
		{ title: 'Lock' },
		{ title: 'Waited', numeric: true },
		{ title: 'Blocked by' },
		{ title: 'Waiter', wideOnly: true },
		{ title: 'Queued at', numeric: true, wideOnly: true },
	];
	const rows = longest.map(({ name, ms, from, to, entry }) => {
		const blockers = entry && findBlockers(entry.wait);
		return {
			key: name,
			cells: [
				lockLink(name),
				duration(ms),
				blockers ? renderMainBlocker(blockers) : missing('summarized holds'),
				entry ? clientLabel(entry.client) : missing('summarized'),
				timelineLink(name, from, to),
			],
			details: blockers && [detail('Result', entry.end), ...blockerDetails(blockers)],
		};
	});
	const emptyText = records.truncated ? 'None among the newest records.' : 'None recorded.';
	return [
		rows.length > 0 ? table('Longest waits', columns, rows, visibleRows) : emptyList('waits', '', emptyText),
		note(
			`Data ${describeAge(records)}. `,
			describeLimits(records),
			hasUnknownWaits(records) && 'Some waits are unknown. ',
			records.cutoff && h('a', { href: historyURL({ until: records.cutoff }) }, 'Older records'),
		),
	];
}
