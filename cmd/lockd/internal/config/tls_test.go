package config

import (
	"bytes"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// warningCounter is a log destination that counts expiry warnings.
type warningCounter struct{ atomic.Int64 }

func (c *warningCounter) Write(record []byte) (int, error) {
	c.Add(int64(bytes.Count(record, []byte("certificate expires soon"))))
	return len(record), nil
}

func TestExpiryWarningRepeatsDailyUntilRenewal(t *testing.T) {
	const day = 24 * time.Hour
	synctest.Test(t, func(t *testing.T) {
		var issued atomic.Pointer[time.Time]
		renew := func() { issued.Store(new(time.Now())) }
		renew()
		validity := func() (notBefore, notAfter time.Time) { return *issued.Load(), issued.Load().Add(90 * day) }
		var warnings warningCounter
		go warnBeforeExpiry(t.Context(), slog.New(slog.NewTextHandler(&warnings, nil)), validity)
		checkAfter := func(d time.Duration, state string, want int64) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			if got := warnings.Load(); got != want {
				t.Errorf("%s: got %d warnings, want %d", state, got, want)
			}
		}
		checkAfter(70*day, "20 days before expiry", 0)
		checkAfter(10*day-time.Hour, "4 days into the two-week warning period", 4)
		renew()
		checkAfter(2*day, "after renewal", 4)
	})
}
