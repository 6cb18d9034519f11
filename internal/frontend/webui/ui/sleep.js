// A delay that can be canceled.

/**
 * Resolves after a delay, or when the signal is aborted.
 * @param {number} ms
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
export const sleep = (ms, signal) =>
	new Promise((resolve) => {
		const finish = () => {
			clearTimeout(timer);
			signal.removeEventListener('abort', finish);
			resolve();
		};
		const timer = setTimeout(finish, signal.aborted ? 0 : ms);
		signal.addEventListener('abort', finish);
	});
