// The sign-in form.

import { isSignedOut } from './access.js';
import { ApiError, fetchJSON, hasCredential, setCredential } from './api.js';
import { note } from './components.js';
import { me, setIdentity } from './connection.js';
import { escapeInvisible, h, userText } from './dom.js';
import { showContent } from './page.js';

const maxCredentialLength = 4096; // proxies reject longer headers

/**
 * Shows the form. It stores a credential only after the node has accepted it.
 * @param {() => void} onDone Called when the user has signed in or canceled.
 * @param {string} [denial] The error with which the node has denied the current view, if it has.
 */
export function showSignIn(onDone, denial) {
	const input = h('input', { id: 'credential', type: 'password', autocomplete: 'current-password', required: true });
	if (denial && hasCredential()) setIdentity(); // the credential was revoked
	const isExpected = !denial || (isSignedOut() && !hasCredential());
	const reason = isExpected ? 'A credential determines which locks you may see and break.' : denial;
	const message = h('p', { role: 'alert', class: denial && hasCredential() && 'error' }, userText(reason));
	/** @param {SubmitEvent} e */
	const onsubmit = async (e) => {
		e.preventDefault();
		message.textContent = 'Signing in…';
		message.className = '';
		for (const button of form.querySelectorAll('button')) button.disabled = true;
		const error = await signIn(input.value.trim());
		if (!error) return onDone();
		for (const button of form.querySelectorAll('button')) button.disabled = false;
		message.replaceChildren(userText(error));
		message.className = 'error';
		input.select();
	};
	const form = h(
		'form',
		{ class: 'sign-in', onsubmit },
		h('h1', { tabindex: -1 }, 'Sign in'),
		message,
		h('label', { for: 'credential' }, 'Credential'),
		input,
		note(
			'Paste the contents of your credential file, such as admin.credential from lockd setup. ',
			'It is stored until you close this tab.',
		),
		h(
			'div',
			{ class: 'buttons' },
			h('button', { type: 'submit' }, 'Sign in'),
			!denial && me && h('button', { type: 'button', class: 'secondary', onclick: onDone }, 'Cancel'),
		),
	);
	showContent('Sign in', [form]);
	input.focus();
}

/**
 * Verifies and stores a credential. Returns the reason for a failure, or '' on success.
 * @param {string} credential
 */
async function signIn(credential) {
	const [unusual] = /[^ -~]/u.exec(credential) ?? [];
	const hint = unusual ? ` It contains the character “${escapeInvisible(unusual)}”, so copy it again.` : '';
	if (!credential) return 'The credential is empty.';
	if (credential.length > maxCredentialLength) return 'The credential is too long. Check that it is the right file.';
	if (/\p{Cc}/u.test(credential)) return `The credential is not valid.${hint}`;
	try {
		setIdentity(await fetchJSON('me', {}, { credential }));
	} catch (e) {
		const { message } = /** @type {Error} */ (e);
		return e instanceof ApiError && e.status === 401 ? `The credential was rejected: ${message}.${hint}` : message;
	}
	setCredential(credential);
	return '';
}

export function signOut() {
	setCredential('');
	setIdentity();
}
