// The history across locks, including locks that are no longer in use.

import { emptyState, field, filterBar, historyURL, lockLink, note, renderOrError, section } from './components.js';
import { h } from './dom.js';
import { formatTime, pluralize } from './format.js';
import { checkPeriod, readPeriod, renderPeriodPicker } from './period.js';
import { loadRecords, newestFirst, renderCoverage, renderHolds, renderOtherRecords } from './records.js';

const pageSize = 200;
// The API selects locks by prefix. A search by substring examines this many holds per page.
const searchPageSize = 1000;
// A history query reads the disk of every node, so the view is reloaded rarely.
const reloadInterval = 60_000;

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
	const [lock, prefix, contains, ended] = ['lock', 'prefix', 'contains', 'ended'].map((key) => params.get(key) ?? '');
	/** @param {Record<string, string>} changes */
	const urlWith = (changes) => historyURL({ lock, prefix, contains, ended, ...period, ...changes });
	const query = {
		prefix: (!lock && prefix) || undefined,
		ended: ended || undefined,
		limit: contains ? searchPageSize : pageSize,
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
					field('Name starts with', { ...textInput, id: 'prefix', value: prefix }),
					field('Name contains', { ...textInput, id: 'contains', value: contains }),
					h('button', { type: 'submit', class: 'secondary' }, 'Filter'),
				);
	return {
		title: 'History',
		minInterval: reloadInterval,
		updatesInPlace: true,
		async load(signal) {
			const results = checkPeriod(period)
				? [] // the period picker shows the error
				: await renderOrError(loadRecords(lock, period, query, signal), (records) =>
						renderResults(records, contains, urlWith),
					);
			return [
				h('h1', { tabindex: -1 }, 'History'),
				renderNameFilter(),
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
 * @param {import('./records.js').Records} records
 * @param {string} contains Substring of the lock names to show, in any case.
 * @param {(changes: Record<string, string>) => string} urlWith
 */
function renderResults(records, contains, urlWith) {
	/** @param {{ name: string }} record */
	const matches = ({ name }) => name.toLowerCase().includes(contains.toLowerCase());
	const holds = newestFirst(records.holds.filter(matches));
	const others = {
		failed_waits: records.failed_waits.filter(matches),
		summaries: records.summaries.filter(matches),
		wait_summaries: records.wait_summaries?.filter(matches),
	};
	const count = `${pluralize(holds.length, 'hold')} as of ${formatTime(new Date(), true)}`;
	return [
		section(
			'holds',
			['Holds ', h('small', { role: 'status' }, count)],
			renderCoverage(records),
			records.cutoff &&
				note(
					`Only the newest records are ${contains ? 'searched' : 'shown'}. `,
					h('a', { href: urlWith({ until: records.cutoff }), rel: 'next' }, 'Older records'),
				),
			holds.length > 0 ? renderHolds(holds, true) : emptyState('No recorded holds match these filters.'),
		),
		...renderOtherRecords(others, true, searchPageSize),
	];
}
