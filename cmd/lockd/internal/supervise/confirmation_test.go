//go:build unix

package supervise

import (
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitConfirmation(t *testing.T) {
	const stopTime = 5 * time.Second
	for name, event := range map[string]func(*fakeHold, *Signals){
		"confirmation": func(h *fakeHold, _ *Signals) { h.setValidity(time.Hour) },
		"loss":         func(h *fakeHold, _ *Signals) { h.simulateLoss(errSimulatedLoss) },
		"signal":       func(_ *fakeHold, s *Signals) { s.C <- os.Interrupt },
		"slow cluster": func(h *fakeHold, _ *Signals) {
			for range 4 {
				h.setValidity(stopTime)
				time.Sleep(time.Second)
				synctest.Wait()
			}
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			h, sigs, done := newHold(t, stopTime), &Signals{make(chan os.Signal, 1)}, make(chan error, 1)
			go func() { done <- AwaitConfirmation(h, stopTime, sigs) }()
			if time.Sleep(time.Second); len(done) > 0 {
				t.Fatalf("%s: the wait ended before the event", name)
			}
			event(h, sigs)
			if time.Sleep(time.Second); len(done) == 0 {
				t.Fatalf("%s: the wait did not end", name)
			}
			if err := <-done; (err != nil) != (name == "signal") {
				t.Errorf("%s: got error %v, want an error only after a signal", name, err)
			}
		})
	}
}
