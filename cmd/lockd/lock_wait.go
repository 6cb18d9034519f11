package main

import (
	"context"
	"fmt"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// Timing of the status messages for a waiting request.
const (
	waitStatusDelay    = time.Second     // before the first message on a terminal
	waitStatusInterval = 2 * time.Second // between updates on a terminal
	// waitLogDelay applies if standard error is not a terminal. A single message is then printed
	// after this delay, so that a short wait does not cause an email from cron.
	waitLogDelay = 10 * time.Second
)

// handleQueued reports the holders and the queue position of a waiting request.
func (c *cmdContext) handleQueued(q client.QueueInfo) {
	holders := "held"
	if len(q.Holders) > 0 {
		holders = "held by " + apitypes.DescribeHolders(q.Holders, len(q.Holders))
	}
	position := "next in the queue"
	if q.Ahead > 0 {
		position = fmt.Sprintf("%d ahead in the queue", q.Ahead)
	}
	c.Verbosef("waiting: %s, %s", holders, position)
	if !c.Verbose && !c.Quiet {
		c.endWaitReport()
		c.stopWaitReport = c.startWaitReport()
	}
}

// endWaitReport stops the report that handleQueued started, if any.
func (c *cmdContext) endWaitReport() {
	if c.stopWaitReport != nil {
		c.stopWaitReport()
		c.stopWaitReport = nil
	}
}

// reportWait reports why a request is waiting, until stop is called.
func (c *cmdContext) reportWait(
	ctx context.Context,
	explain func(context.Context) (client.Explanation, error),
) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		line, delay := c.NewProgress("lockd: waiting:"), waitStatusDelay
		if !line.Enabled() {
			delay = waitLogDelay
		}
		defer line.Clear()
		for sleep(ctx, delay) {
			text, err := c.waitReason(ctx, explain)
			switch {
			case err != nil: // retry; the lock request itself reports any lasting error
			case !line.Enabled():
				c.Infof("waiting: %s", text)
				return
			default:
				line.Update(-1, text)
				delay = waitStatusInterval
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// waitReason describes why a queued request is waiting.
func (c *cmdContext) waitReason(
	ctx context.Context,
	explain func(context.Context) (client.Explanation, error),
) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	explanation, err := explain(ctx)
	if err != nil {
		return "", err
	}
	position := "; next in the queue"
	if explanation.Ahead > 0 {
		position = fmt.Sprintf("; %d ahead in the queue", explanation.Ahead)
	}
	text := apitypes.ExplainObstacle(explanation, position)
	switch {
	// The request is first in this lock's queue, but also needs the locks in Elsewhere.
	case explanation.Obstacle == client.ObstacleQueue && explanation.Ahead == 0 && len(explanation.Elsewhere) > 0:
		text = apitypes.QuoteList(explanation.Elsewhere) + " must also be free"
	case explanation.Obstacle == client.ObstacleUnknown: // older versions report no obstacle
		text = fmt.Sprintf("%q is held by %s%s",
			explanation.Lock.Name, apitypes.DescribeHolders(explanation.Lock.Holders, explanation.Lock.Held), position)
	case explanation.Obstacle == client.ObstacleQueue && explanation.Ahead == 0,
		explanation.Obstacle == client.ObstacleNone:
		text = "the lock is being granted"
	}
	if explanation.Holds > 0 { // number of past holds on which the estimate is based
		text += "; expected wait: " + formatEstimate(explanation)
	}
	return text, nil
}

// sleep waits for d. It returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}
