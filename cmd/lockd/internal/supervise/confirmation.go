package supervise

import "time"

// AwaitConfirmation waits until h is valid for longer than stopTime. After an outage, a grant can
// arrive before the cluster confirms a keepalive, and a Supervisor would stop its command at once.
//
// The wait also ends when h is lost, and after stopTime at the latest. If a signal interrupts it,
// AwaitConfirmation returns an *exit.SignalError.
func AwaitConfirmation(h Hold, stopTime time.Duration, sigs *Signals) error {
	const pollInterval = 10 * time.Millisecond
	deadline := h.ValidUntil()
	if time.Until(deadline) > stopTime {
		return nil
	}
	ctx, stopWaiting := sigs.Context(h.Context())
	for ctx.Err() == nil && time.Now().Before(deadline) && time.Until(h.ValidUntil()) <= stopTime {
		time.Sleep(pollInterval)
	}
	stopWaiting()
	if sigErr := SignalCause(ctx); sigErr != nil {
		return sigErr
	}
	return nil
}
