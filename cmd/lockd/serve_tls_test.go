//go:build unix

package main

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestEndOfACertificateIsTold in the log, once a day, until there is a new one; and by the doctor.
func TestEndOfACertificateIsTold(t *testing.T) {
	const day = 24 * time.Hour
	synctest.Test(t, func(t *testing.T) {
		var of atomic.Pointer[[2]time.Time] // from when until when it is good
		of.Store(&[2]time.Time{time.Now(), time.Now().Add(90 * day)})
		validity := func() (from, until time.Time) { return of.Load()[0], of.Load()[1] }
		var log said
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			warnBeforeExpiry(ctx, slog.New(slog.NewTextHandler(&log, nil)), validity)
		}()
		told := func() int {
			synctest.Wait()
			return strings.Count(log.String(), "certificate expires soon")
		}
		verdict := func() string {
			f := &findings{}
			from, until := validity()
			f.certificate(from, until, time.Now())
			return f.list[0].Severity
		}
		time.Sleep(70 * day)
		if told() != 0 || verdict() != verdictOK {
			t.Errorf("told %d times while it is good for 20 days; %s", told(), verdict())
		}
		time.Sleep(10*day - time.Hour)
		if n := told(); n != 4 || verdict() != verdictWarning {
			t.Errorf("told %d times in the 4 days of two weeks; %s", n, verdict())
		}
		of.Store(&[2]time.Time{time.Now(), time.Now().Add(90 * day)})
		time.Sleep(2 * day)
		if n := told(); n != 4 {
			t.Errorf("told %d times, though it was renewed", n)
		}
		of.Store(&[2]time.Time{time.Now().Add(-90 * day), time.Now()})
		if verdict() != verdictProblem {
			t.Errorf("an expired one: %s", verdict())
		}
		stop()
		<-done
	})
}
