// The confirmation dialog for breaking a hold, that is, forcing a client to give up a lock.

import { ApiError, fetchJSON, lockRequest } from './api.js';
import { clientLabel, leaseNoun } from './client.js';
import { me } from './connection.js';
import { byId, h, userText } from './dom.js';
import { elapsedTime, formatDuration, pluralize } from './format.js';

// When a hold is broken, a session gets a grace period in which to release it. A lease either runs
// until it expires or ends immediately. A key without an expiry can only end immediately.
const graceOptions = [
	['30s', '30 seconds'],
	['2m', '2 minutes'],
	['10m', '10 minutes'],
];
const nowOption = ['now', 'now (unsafe: it may keep running)'];

/** The hold of the latest dialog. @type {{ name: string, token: number, onEnded: () => void } | undefined} */
let target;

/**
 * Updates the dialog, or the notice of a requested break, if its hold has ended.
 * @param {import('../types').Lock} lock
 */
export function followBreak({ name, holders }) {
	if (me?.no_leader) return; // the node's own copy may lag
	if (target?.name !== name || holders.some(({ token, ended }) => token === target?.token && !ended)) return;
	target.onEnded();
	target = undefined;
}

/**
 * Returns the choices of when the hold ends, and the consequence of a break for the holder.
 * @param {import('../types').Holder} holder
 */
function describeChoices(holder) {
	const noun = leaseNoun(holder);
	if (holder.retained) {
		// The cluster ends such a hold at once, whatever the grace period.
		return { choices: [['30s', 'now']], consequence: 'Its run has ended. After the break, the job can run again.' };
	}
	if (holder.no_expiry) {
		return { choices: [nowOption], consequence: `Its ${noun} has no expiry, and it will not be notified.` };
	}
	if (holder.lease) {
		const remaining = formatDuration(holder.left_ms ?? 0);
		return {
			choices: [['30s', `when its ${noun} expires`], nowOption],
			consequence: `It will not be able to renew its ${noun}, which expires in ${remaining}.`,
		};
	}
	return {
		choices: graceOptions,
		consequence: 'It will be asked to stop. The hold ends when it exits, or after the grace period.',
	};
}

/**
 * Lists what a break frees in addition to the lock of the page.
 * @param {import('../types').Holder} holder
 * @returns {import('./dom.js').Child[]}
 */
const describeFreed = ({ names, shards }) => [
	names.length > 1 && h('p', {}, 'The break frees all of them:'),
	names.length > 1 &&
		h(
			'ul',
			{},
			names.map((name) => h('li', {}, userText(name))),
		),
	shards && h('p', {}, `It is a member of this pool, and its ${pluralize(shards, 'shard')} will move.`),
];

/**
 * @param {import('../types').Lock} lock
 * @param {import('../types').Holder} holder
 */
export function showBreakDialog(lock, holder) {
	const { lease, key, retained } = holder;
	const hasNoGrace = Boolean(lease || retained);
	const { choices, consequence } = describeChoices(holder);
	const reason = h('input', {
		id: 'reason',
		name: 'reason',
		required: true,
		autofocus: true, // otherwise the link to the holder's session would get the focus
		maxlength: 200,
		autocomplete: 'off',
		'aria-describedby': 'reason-help',
	});
	const options = choices.map(([value, title]) => h('option', { value }, title));
	const grace = h('select', { id: 'grace', name: 'grace' }, options);
	const errorMessage = h('p', { role: 'alert', class: 'error' });
	const cancelButton = h('button', { type: 'button', class: 'secondary', onclick: () => dialog.close() }, 'Cancel');
	const submitButton = h('button', { type: 'submit', class: 'danger' }, 'Break hold');
	const audience = key || retained ? 'anyone' : 'the holder and to anyone';
	const nextWaiter = lock.waiters[0];
	const isSingle = holder.names.length <= 1;
	const subject = isSingle ? 'the lock' : pluralize(holder.names.length, 'lock');
	const dialog = h(
		'dialog',
		{ 'aria-labelledby': 'break-title' },
		h(
			'form',
			{ onsubmit: handleSubmit },
			h('h2', { id: 'break-title' }, 'Break the hold on ', isSingle ? userText(lock.name) : subject, '?'),
			h(
				'p',
				{},
				clientLabel(holder),
				` has held ${isSingle ? 'this lock' : 'these locks'} for `,
				elapsedTime(holder.held_ms),
				`. ${consequence}`,
				nextWaiter && [' The next waiter for ', userText(lock.name), ' is ', clientLabel(nextWaiter), '.'],
			),
			describeFreed(holder),
			h('label', { for: 'reason' }, 'Reason'),
			reason,
			h('p', { id: 'reason-help', class: 'note' }, `Visible to ${audience} who inspects the lock.`),
			h('label', { for: 'grace' }, hasNoGrace ? 'End the hold' : 'Grace period'),
			grace,
			errorMessage,
			h('div', { class: 'buttons' }, cancelButton, submitButton),
		),
	);

	const notice = byId('notice');
	const confirmEnd = () => notice.textContent && notice.append(' The hold has now ended.');
	const preventBreak = () => {
		if (!submitButton.disabled) errorMessage.textContent = 'This hold has ended in the meantime.';
		submitButton.disabled = true;
	};
	target = { name: lock.name, token: holder.token, onEnded: preventBreak };

	/** @param {SubmitEvent} e */
	async function handleSubmit(e) {
		e.preventDefault();
		submitButton.disabled = true;
		errorMessage.textContent = 'Sending the request. Closing this dialog does not withdraw it.';
		try {
			const timing = grace.value === 'now' ? { now: true } : { grace: grace.value };
			const [path, query] = lockRequest(lock.name, 'break');
			await fetchJSON(path, {}, { body: { ...query, token: holder.token, reason: reason.value, ...timing } });
			const selectedLabel = grace.selectedOptions[0].text;
			const result = hasNoGrace
				? ` loses ${subject} ${selectedLabel}.`
				: ` was asked to stop. It loses ${subject} if it does not stop within ${selectedLabel}.`;
			notice.replaceChildren(clientLabel(holder), result);
			target = { name: lock.name, token: holder.token, onEnded: confirmEnd };
			dialog.close();
		} catch (error) {
			const isRejected = error instanceof ApiError && error.status < 500;
			const warning = isRejected ? '' : ' The break may still take effect.';
			const { message } = /** @type {Error} */ (error);
			if (dialog.open) errorMessage.replaceChildren(userText(message), warning);
			else notice.replaceChildren('The break has failed: ', userText(message), warning);
			submitButton.disabled = false;
		}
	}

	dialog.addEventListener('close', () => {
		dialog.remove();
		// If the hold has ended, its button no longer exists and cannot take the focus back.
		if (document.activeElement === document.body) document.querySelector('h1')?.focus();
	});
	document.body.append(dialog);
	dialog.showModal();
}
