package nemesis

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/tier"
)

// TestNemesisControl is a control experiment that verifies that the workload can detect lost
// updates. It pauses a worker between the read and the write of a counter. The worker resumes after
// another client has acquired the lock and written the counter. Without fencing, updates must be
// lost; otherwise the scenarios would prove nothing about fencing. With fencing, every late write
// must be rejected, and no update may be lost.
func TestNemesisControl(t *testing.T) {
	tier.Full(t)
	requireNemesis(t)
	const lateWrites = 3
	for _, fenced := range []bool{false, true} {
		t.Run(fmt.Sprint("fenced=", fenced), func(t *testing.T) {
			tb := newTestbed(t, artifactDir(t), 1, fenced, func(c *workerConfig) {
				c.OnlyJob, c.Group, c.Clients, c.TTL = "counter", 0, 2, time.Second
				c.SkipLockCheck, c.ThinkTime, c.Epoch = true, 10*time.Millisecond, time.Hour
			})
			ctx, cancel := context.WithTimeoutCause(t.Context(), 2*time.Minute,
				errors.New("timed out provoking a late write"))
			defer cancel()
			requests := tb.registers.watch()
			for n := 0; n < lateWrites; {
				late, err := tb.provokeLateWrite(ctx, tb.workers[n%workerCount], requests)
				if err != nil {
					t.Fatal(err)
				}
				if late == nil {
					continue // the worker wrote before it was paused
				}
				if late.stale != fenced {
					t.Errorf("late write = %+v, want it rejected if and only if the register is fenced", *late)
				}
				n++
			}
			for _, w := range tb.workers {
				w.kill()
			}
			writes, lost, stale := tb.registers.stats()
			t.Logf("%d late writes, %d writes, %d lost, %d stale requests rejected", lateWrites, writes, lost, stale)
			if want := int64(lateWrites); !fenced && lost < want || fenced && (lost != 0 || stale < want) {
				t.Errorf("lost %d writes and rejected %d requests; want losses if unfenced and rejections if fenced",
					lost, stale)
			}
		})
	}
}

// provokeLateWrite pauses a worker after it has read a counter, and resumes it after another holder
// has written that counter. It returns the worker's late write, or nil if the worker wrote before
// it was paused.
func (tb *testbed) provokeLateWrite(
	ctx context.Context,
	w *workerProcess,
	requests <-chan observedRequest,
) (*observedRequest, error) {
	host := tb.lab.Addr(w.host).String()
	next := func(match func(observedRequest) bool) (observedRequest, error) {
		for {
			select {
			case req := <-requests:
				if match(req) {
					return req, nil
				}
			case <-ctx.Done():
				return observedRequest{}, context.Cause(ctx)
			}
		}
	}
	read, err := next(func(req observedRequest) bool { return req.host == host && !req.Write && !req.stale })
	if err != nil {
		return nil, err
	}
	w.signal(syscall.SIGSTOP)
	defer w.signal(syscall.SIGCONT)
	isOwnWrite := func(req observedRequest) bool {
		return req.host == host && req.Write && req.Name == read.Name && req.Token == read.Token
	}
	first, err := next(func(req observedRequest) bool {
		return isOwnWrite(req) || req.Write && req.Name == read.Name && req.Token > read.Token
	})
	if err != nil || isOwnWrite(first) {
		return nil, err
	}
	w.signal(syscall.SIGCONT)
	late, err := next(isOwnWrite)
	return &late, err
}
