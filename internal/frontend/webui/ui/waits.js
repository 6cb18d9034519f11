// The section of the overview that lists the longest waits and the clients that caused them.

import { blockerDetails, blockerFinder, failedWait, renderMainBlocker, waitBefore } from './blockers.js';
import { clientLabel, detail } from './client.js';
import { duration, emptyState, lockLink, missing, note, section, timelineLink } from './components.js';
import { h } from './dom.js';
import { formatTime } from './format.js';
import { toInterval } from './period.js';
import { describeLimits, hasUnknownWaits } from './records.js';
import { table } from './table.js';

const periodLength = 24 * 3_600_000; // in milliseconds
const maxRows = 5;

/**
 * Renders the longest wait of each lock, longest first.
 * @param {import('./records.js').Records} records
 */
export function renderLongestWaits(records) {
	const findBlockers = blockerFinder(records);
	const since = records.interval.to - periodLength;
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
	const rows = longest.slice(0, maxRows).map(({ name, ms, from, to, entry }) => {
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
	const asOf = formatTime(new Date(records.interval.to), true);
	return section(
		'longest-waits',
		['Longest waits ', h('small', {}, `per lock, in the 24 hours until ${asOf}`)],
		rows.length > 0 ? table('Longest waits', columns, rows) : emptyState('None recorded.'),
		note(describeLimits(records, since), hasUnknownWaits(records) && 'Some waits are unknown.'),
	);
}
