// Asks whether a hold is to be broken, and why, and breaks it.

import { lockPath, order } from './api.js';
import { h, user } from './dom.js';
import { duration, lasting } from './format.js';
import { person } from './parts.js';

// How long a holder gets to stop by itself. A lease lasts until its end, or is taken without asking.
const graces = [['30s', '30 seconds'], ['2m', '2 minutes'], ['10m', '10 minutes']];
const leaseEnds = [['30s', 'when its lease ends'], ['now', 'now: it may go on as if it had the lock']];

/** The tokens of the holds that were broken here. @type {Set<number>} */
export const broken = new Set();

/**
 * @param {import('../shapes').Lock} lock
 * @param {import('../shapes').Holder} holder
 */
export function breakHold(lock, holder) {
	const reason = h('input', { id: 'reason', name: 'reason', required: true, maxlength: 200, autocomplete: 'off', 'aria-describedby': 'reason-for' });
	const { lease, left_ms: left = 0 } = holder;
	const grace = h('select', { id: 'grace', name: 'grace' }, (lease ? leaseEnds : graces).map(([value, title]) => h('option', { value }, title)));
	const refused = h('p', { role: 'alert', class: 'refused' });
	const submit = h('button', { type: 'submit', class: 'danger' }, 'Break the hold');
	const next = lock.waiters[0];
	const dialog = h('dialog', { 'aria-labelledby': 'break-title' },
		h('form', { onsubmit: send },
			h('h2', { id: 'break-title' }, 'Break the hold on ', user(lock.name), '?'),
			h('p', {}, person(holder), ' has held it for ', lasting(holder.held_ms),
				lease ? `. Then it cannot renew its lease, which ends in ${duration(left)}.` : '. It is told to stop, and loses the lock when it has, or after the time that you give it.',
				next && [' The next one is ', person(next), '.']),
			h('label', { for: 'reason' }, 'Reason'), reason,
			h('p', { id: 'reason-for', class: 'note' }, 'The holder and whoever looks at the lock will read it.'),
			h('label', { for: 'grace' }, lease ? 'It loses the lock' : 'Time to stop by itself'), grace,
			refused,
			h('div', { class: 'buttons' }, h('button', { type: 'button', class: 'quiet', onclick: () => dialog.close() }, 'Cancel'), submit)));

	/** @param {SubmitEvent} e */
	async function send(e) {
		e.preventDefault();
		submit.disabled = true;
		refused.textContent = '';
		try {
			await order(`${lockPath(lock.name)}/break`, { token: holder.token, reason: reason.value, ...(grace.value === 'now' ? { now: true } : { grace: grace.value }) });
			broken.add(holder.token);
			const chosen = grace.selectedOptions[0].text;
			document.getElementById('notice')?.replaceChildren(person(holder), lease ? ` loses the lock ${chosen}.` : ` is told to stop. If it has not within ${chosen}, the lock is taken from it.`);
			dialog.close();
		} catch (problem) {
			refused.replaceChildren(user(/** @type {Error} */ (problem).message));
			submit.disabled = false;
		}
	}

	dialog.addEventListener('close', () => {
		dialog.remove();
		if (document.activeElement === document.body) document.querySelector('h1')?.focus(); // the button is gone, with the hold
	});
	document.body.append(dialog);
	dialog.showModal();
}
