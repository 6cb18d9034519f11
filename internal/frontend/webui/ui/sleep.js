// Waits that can be canceled.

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

/**
 * Resolves when the tab is visible, or when the signal is aborted.
 * @param {AbortSignal} signal
 * @returns {Promise<unknown>}
 */
export async function untilVisible(signal) {
	if (!document.hidden || signal.aborted) return;
	return new Promise((resolve) => {
		document.addEventListener('visibilitychange', resolve, { once: true, signal });
		signal.addEventListener('abort', resolve, { once: true });
	});
}
