// The history across locks, including locks that are no longer in use.

import { blockerFinder } from './blockers.js';
import { emptyList, emptyState, historyURL, loadSection, lockLink, note } from './components.js';
import { filterBar, filterForm } from './controls.js';
import { h } from './dom.js';
import { pluralize } from './format.js';
import { newestFirst, renderHolds } from './holds.js';
import { loadRecords, recordsLoader } from './load-records.js';
import { renderPeriodPicker } from './period-picker.js';
import { checkPeriod, readPeriod } from './period.js';
import { describeAge, onlySummarized, renderCoverage, renderOtherRecords } from './records.js';

/**
 * @typedef {import('./load-records.js').Records} Records
 * @typedef {Records & { unfiltered: Records }} Results
 * @typedef {[value: string, label: string][]} Choices
 */

const pageSize = 200;
const latestPageSize = 1000;
// On a busy cluster, a reload replaces a full page, so it is kept for this many milliseconds.
const fullPageReuse = 60_000;

/** @type {Choices} */
const showFilters = [
	['', 'all holds'],
	['true', 'last hold of each lock'],
];
/** @type {Choices} */
const outcomeFilters = [
	['', 'any'],
	['failed,interrupted', 'failed or interrupted'],
	['failed', 'failed'],
	['interrupted', 'interrupted'],
	['succeeded', 'succeeded'],
];
/** @type {Choices} */
const endFilters = [
	['', 'any'],
	['expired,broken', 'expired or broken'],
	['expired', 'expired'],
	['broken', 'broken'],
	['released', 'released'],
	['closed', 'session closed'],
];

/**
 * @param {URLSearchParams} params
 * @returns {import('./refresh.js').View}
 */
export function historyView(params) {
	const period = readPeriod(params);
	const keys = [...(params.get('lock') ? ['lock'] : ['prefix', 'contains']), 'ended', 'outcome', 'latest'];
	const filters = Object.fromEntries(keys.map((key) => [key, params.get(key) ?? '']));
	const { lock = '', prefix = '', contains = '', ended, outcome, latest } = filters;
	/** @param {Record<string, string>} changes */
	const urlWith = (changes) => historyURL({ ...filters, ...period, ...changes });
	const scope = { prefix: prefix || undefined, search: contains || undefined };
	const query = {
		...scope,
		ended: ended || undefined,
		outcome: outcome || undefined,
		latest: latest || undefined,
		limit: latest ? latestPageSize : pageSize,
	};
	const loadResults = recordsLoader(
		async (signal) => {
			const records = await loadRecords(lock, period, query, signal);
			// A filter also removes the holds that blocked the listed ones.
			const needsBlockers = (ended || outcome || latest) && records.holds.some((hold) => hold.waited_ms > 0);
			return { ...records, unfiltered: needsBlockers ? await loadRecords(lock, period, scope, signal) : records };
		},
		({ truncated }) => (truncated ? fullPageReuse : 0),
	);
	const renderNameFilter = () => {
		const showAll = h('a', { href: urlWith({ lock: '' }) }, 'Show all locks');
		if (lock) return h('p', { class: 'lead' }, 'Of ', lockLink(lock), '. ', showAll);
		const fields = [
			{ id: 'name-start', label: 'Name starts with', value: prefix },
			{ id: 'substring', label: 'Name contains', value: contains },
		];
		return filterForm(fields, ([start, part]) => urlWith({ prefix: start, contains: part }));
	};
	/** @param {Results} records */
	const renderResults = (records) => {
		const { holds, summaries, truncated, cutoff, unfiltered } = records;
		const findBlockers = blockerFinder(unfiltered);
		const older = cutoff
			? h('a', { href: urlWith({ until: cutoff }), rel: 'next' }, 'Older records')
			: 'To see the rest, filter by name.';
		const renderEmpty = () =>
			summaries.length > 0
				? emptyState(onlySummarized)
				: emptyList('past holds', lock || prefix, 'No recorded holds match these filters.');
		return [
			renderCoverage(records),
			truncated && note('Only the newest records are shown, and sorting applies only to them. ', older),
			holds.length > 0 ? renderHolds(newestFirst(holds), true, findBlockers) : renderEmpty(),
			...renderOtherRecords(records, true, findBlockers),
		];
	};
	/** @param {AbortSignal} connectionSignal */
	const loadHolds = async (connectionSignal) => {
		const results = loadResults(connectionSignal);
		const records = await results.catch(() => undefined); // the section shows the error
		return loadSection('holds', ['Holds ', records && renderCount(records)], results, renderResults);
	};
	return {
		title: 'History',
		prefix: lock || prefix,
		updatesInPlace: true,
		load: async (_, connectionSignal) => [
			h('h1', { tabindex: -1 }, 'History'),
			renderNameFilter(),
			filterBar('Show', showFilters, latest, (value) => urlWith({ latest: value })),
			filterBar('Outcome', outcomeFilters, outcome, (value) => urlWith({ outcome: value })),
			filterBar('Ended', endFilters, ended, (value) => urlWith({ ended: value })),
			renderPeriodPicker(period, urlWith),
			!checkPeriod(period) && (await loadHolds(connectionSignal)), // the period picker shows the error
		],
	};
}

/** @param {Records} records */
function renderCount(records) {
	const count = `${records.truncated ? 'the newest ' : ''}${pluralize(records.holds.length, 'hold')}`;
	return h('small', {}, h('span', { role: 'status' }, count), ` ${describeAge(records)}`);
}
