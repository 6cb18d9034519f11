// The history across locks, including locks that are no longer in use.

import { blockerFinder } from './blockers.js';
import { emptyState, field, filterBar, historyURL, lockLink, note, renderOrError, section } from './components.js';
import { h } from './dom.js';
import { formatTime, pluralize } from './format.js';
import { newestFirst, renderHolds } from './holds.js';
import { renderPeriodPicker } from './period-picker.js';
import { checkPeriod, readPeriod } from './period.js';
import { loadRecords, renderCoverage, renderOtherRecords } from './records.js';

/**
 * @typedef {import('./records.js').Records} Records
 * @typedef {(changes: Record<string, string>) => string} URLBuilder
 */

const pageSize = 200;
// The API selects locks by prefix. A search by substring examines this many holds per page.
const searchPageSize = 1000;
// A history query reads the disk of every node, so the view is reloaded rarely.
const reloadInterval = 60_000;

const outcomeFilters = [
	['', 'any'],
	['failed,interrupted', 'failed or interrupted'],
	['failed', 'failed'],
	['interrupted', 'interrupted'],
	['succeeded', 'succeeded'],
];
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
	const keys = ['lock', 'prefix', 'contains', 'ended', 'outcome', 'latest'];
	const filters = Object.fromEntries(keys.map((key) => [key, params.get(key) ?? '']));
	const { lock, prefix, contains, ended, outcome, latest } = filters;
	/** @type {URLBuilder} */
	const urlWith = (changes) => historyURL({ ...filters, ...period, ...changes });
	const scope = { prefix: (!lock && prefix) || undefined };
	const query = {
		...scope,
		ended: ended || undefined,
		outcome: outcome || undefined,
		latest: latest || undefined,
		limit: contains || latest ? searchPageSize : pageSize,
	};
	const isFiltered = Boolean(ended || outcome || latest);
	/** @param {AbortSignal} signal */
	const loadResults = async (signal) => {
		const loaded = await loadRecords(lock, period, query, signal);
		const records = selectNames(loaded, contains);
		const older =
			records.cutoff &&
			note(
				`Only the newest records are ${contains ? 'searched' : 'shown'}. `,
				h('a', { href: urlWith({ until: records.cutoff }), rel: 'next' }, 'Older records'),
			);
		// A filter also removes the holds that blocked the listed ones.
		const needsBlockers = isFiltered && records.holds.some((hold) => hold.waited_ms > 0);
		const unfiltered = needsBlockers ? await loadRecords(lock, period, scope, signal) : records;
		return renderAll(records, older, blockerFinder(unfiltered));
	};
	/** @param {SubmitEvent} e */
	const onsubmit = (e) => {
		e.preventDefault();
		const [prefixInput, containsInput] = /** @type {HTMLFormElement} */ (e.target).querySelectorAll('input');
		location.hash = urlWith({ prefix: prefixInput.value, contains: containsInput.value });
	};
	const textInput = { type: 'search', autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' };
	const renderNameFilter = () =>
		lock
			? h(
					'p',
					{ class: 'lead' },
					'Of ',
					lockLink(lock),
					'. ',
					h('a', { href: urlWith({ lock: '' }) }, 'Show all locks'),
				)
			: h(
					'form',
					{ class: 'inline', onsubmit },
					field('Name starts with', { ...textInput, id: 'name-start', value: prefix }),
					field('Name contains', { ...textInput, id: 'substring', value: contains }),
					h('button', { type: 'submit', class: 'secondary' }, 'Filter'),
				);
	return {
		title: 'History',
		minInterval: reloadInterval,
		updatesInPlace: true,
		async load(signal) {
			const results = checkPeriod(period)
				? [] // the period picker shows the error
				: await renderOrError(loadResults(signal), (children) => children);
			return [
				h('h1', { tabindex: -1 }, 'History'),
				renderNameFilter(),
				filterBar('Show', [
					['all holds', urlWith({ latest: '' }), !latest],
					['last hold of each lock', urlWith({ latest: 'true' }), Boolean(latest)],
				]),
				filterBar(
					'Outcome',
					outcomeFilters.map(([value, label]) => [label, urlWith({ outcome: value }), value === outcome]),
				),
				filterBar(
					'Ended',
					endFilters.map(([value, label]) => [label, urlWith({ ended: value }), value === ended]),
				),
				renderPeriodPicker(period, urlWith),
				...results,
			];
		},
	};
}

/**
 * Returns the records of the locks whose names contain a text, in any case.
 * @param {Records} records
 * @param {string} text
 * @returns {Records}
 */
function selectNames(records, text) {
	/** @param {{ name: string }} record */
	const matches = ({ name }) => name.toLowerCase().includes(text.toLowerCase());
	return {
		...records,
		holds: records.holds.filter(matches),
		failed_waits: records.failed_waits.filter(matches),
		summaries: records.summaries.filter(matches),
		wait_summaries: records.wait_summaries?.filter(matches),
	};
}

const renderEmpty = () => emptyState('No recorded holds match these filters.');

/** @param {string} count */
const renderCount = (count) => h('small', { role: 'status' }, `${count} as of ${formatTime(new Date(), true)}`);

/**
 * @param {Records} records
 * @param {import('./dom.js').Child} older Link to the next page.
 * @param {import('./holds.js').BlockerFinder} findBlockers
 */
const renderAll = (records, older, findBlockers) => [
	section(
		'holds',
		['Holds ', renderCount(pluralize(records.holds.length, 'hold'))],
		renderCoverage(records),
		older,
		records.holds.length > 0 ? renderHolds(newestFirst(records.holds), true, findBlockers) : renderEmpty(),
	),
	...renderOtherRecords(records, true, searchPageSize, findBlockers),
];
