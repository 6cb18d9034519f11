package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// Timing of the status messages for a waiting request.
const (
	waitStatusDelay    = time.Second     // before the first message on a terminal
	waitStatusInterval = 2 * time.Second // between updates on a terminal
	// waitLogDelay applies if standard error is not a terminal. A single message is then printed
	// after this delay, so that a short wait does not cause an email from cron.
	waitLogDelay = 10 * time.Second
	// jobOutageLogDelay is the length of an outage after which an unattended job reports it. It
	// covers the reboot of a node.
	jobOutageLogDelay = 5 * time.Minute
)

// The status line starts with waitLabel and two spaces, and leaves the last column empty.
const (
	waitLabel      = "lockd: waiting:"
	waitLabelWidth = len(waitLabel) + 3
)

// handleQueued reports the holders and the queue position of a waiting request.
func (c *runner) handleQueued(req *lockRequest, q client.QueueInfo) {
	c.wasQueued = true
	holders := "held"
	if req.anyItem { // the holders of a pool are its members
		holders = noFreeItem
	} else if len(q.Holders) > 0 {
		holders = "held by " + apitypes.DescribeHolders(q.Holders, len(q.Holders))
	}
	position := "next in the queue"
	if q.Ahead > 0 {
		position = fmt.Sprintf("%d ahead in the queue", q.Ahead)
	}
	c.Verbosef("waiting: %s, %s", holders, position)
	if !c.Verbose && !c.Quiet && !c.isUnattendedJob(req) {
		c.endWaitReport()
		c.stopWaitReport = c.startWaitReport()
	}
}

// isUnattendedJob reports whether req has a schedule and no user watches its progress. Waiting is
// then normal and causes no output, because cron emails any output.
func (c *runner) isUnattendedJob(req *lockRequest) bool {
	return req.period.isSet() && !c.Verbose && !output.IsTerminal(c.Stderr)
}

// reportLongOutage returns a handler for client.Config.OnUnreachable that calls report only once,
// after jobOutageLogDelay.
func reportLongOutage(report func(time.Duration, error)) func(time.Duration, error) {
	var once sync.Once
	return func(elapsed time.Duration, err error) {
		if elapsed >= jobOutageLogDelay {
			once.Do(func() { report(elapsed, err) })
		}
	}
}

// withOutage adds a line with the cause of an outage to err, if requestErr reports one.
func withOutage(err, requestErr error) error {
	e, ok := errors.AsType[*client.Error](requestErr)
	if !ok || !errors.Is(e, client.ErrUnavailable) {
		return err
	}
	text := e.Err.Error()
	start := max(strings.Index(text, client.ErrUnavailable.Error()), 0) // omits why the context ended
	return fmt.Errorf("%w\n%s", err, text[start:])
}

// endWaitReport stops the report that handleQueued started, if any.
func (c *runner) endWaitReport() {
	if c.stopWaitReport != nil {
		c.stopWaitReport()
		c.stopWaitReport = nil
	}
}

// reportWait reports why a request is waiting, until stop is called.
func (c *runner) reportWait(
	ctx context.Context,
	explain func(context.Context) (client.Explanation, error),
) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		line, delay := c.NewProgress(waitLabel), waitStatusDelay
		if !line.Enabled() {
			delay = waitLogDelay
		}
		defer line.Clear()
		for sleep.For(ctx, delay) {
			c.explainTimeoutFlag()
			explainCtx, cancelExplain := context.WithTimeout(ctx, c.Timeout())
			explanation, err := explain(explainCtx)
			cancelExplain()
			switch {
			case err != nil: // retry; the lock request itself reports any lasting error
			case !line.Enabled():
				c.Infof("waiting: %s", formatWaitReason(explanation))
				return
			default:
				line.Update(-1, formatWaitStatus(explanation, output.Width(c.Stderr)-waitLabelWidth))
				delay = waitStatusInterval
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// explainTimeoutFlag prints a hint, at most once, if --timeout may have been meant as the limit of
// the wait, as it is in flock(1). The flag also has a valid use here, so the hint only accompanies
// the wait report and adds no output to a short wait. A candidate is meant to wait, and gets no
// hint.
func (c *runner) explainTimeoutFlag() {
	shouldWait := c.Flags.IsSet("wait") || c.Flags.Command.Name == "elect"
	if c.explainedTimeoutFlag || shouldWait || !c.IsOnCommandLine("timeout") {
		return
	}
	c.explainedTimeoutFlag = true
	c.Infof("--timeout does not limit the wait for a lock; to give up after %s, use --wait %[1]s",
		textvalue.FormatDuration(c.Timeout()))
}

// formatWaitStatus is like formatWaitReason, for a status line with width columns. If the full
// reason does not fit, the estimate and the queue position come first, and the rest is shortened.
func formatWaitStatus(e client.Explanation, width int) string {
	if text := formatWaitReason(e); utf8.RuneCountInString(text) <= width {
		return text
	}
	prefix := "next; "
	if e.Ahead > 0 {
		prefix = fmt.Sprintf("%d ahead; ", e.Ahead)
	}
	switch {
	case e.Holds > 0 && e.Expected > 0:
		prefix = "about " + textvalue.ApproxDuration(e.Expected.Round(time.Second)) + "; " + prefix
	case e.Holds > 0:
		prefix = "longer than usual; " + prefix
	}
	if e.Obstacle != client.ObstacleHeld || len(e.Lock.Holders) == 0 || e.Lock.Pool != nil {
		return prefix + formatObstacle(e, "")
	}
	h := e.Lock.Holders[0]
	if h.Retained != client.EndUnknown {
		return prefix + apitypes.DescribeRetained(h.Retained, h.Result, h.Left)
	}
	prefix += "held by "
	suffix := " for " + textvalue.ApproxDuration(h.Since)
	if lockview.IsSilent(h) {
		suffix = ", " + h.Liveness.State.String()
	}
	if more := e.Lock.Held - 1; more > 0 {
		suffix += fmt.Sprintf(" +%d", more)
	}
	return prefix + output.Truncate(h.Identity, max(width-len(prefix)-len(suffix), output.MinColumnWidth)) + suffix
}

// formatWaitReason describes why a queued request is waiting.
func formatWaitReason(explanation client.Explanation) string {
	position := "; next in the queue"
	if explanation.Ahead > 0 {
		position = fmt.Sprintf("; %d ahead in the queue", explanation.Ahead)
	}
	text := formatObstacle(explanation, position)
	if explanation.Holds > 0 { // number of past holds on which the estimate is based
		text += "; expected wait: " + lockview.FormatEstimate(explanation)
	}
	if holders := explanation.Lock.Holders; len(holders) > 0 && lockview.IsSilent(holders[0]) {
		text += "; holder " + apitypes.DescribeLiveness(holders[0].Liveness)
	}
	return text
}

// formatObstacle describes the obstacle of a queued request. It appends position where the queue
// position is relevant.
func formatObstacle(explanation client.Explanation, position string) string {
	text := apitypes.ExplainObstacle(explanation, position)
	switch {
	case explanation.Lock.Pool != nil && explanation.Obstacle != client.ObstacleRestore:
		text = noFreeItem + position
	case explanation.Obstacle == client.ObstacleHeld && apitypes.IsOnlyRetained(explanation.Lock):
		text = describeRetained(explanation.Lock) + position
	// The request is first in this lock's queue, but also needs the locks in Elsewhere.
	case explanation.Obstacle == client.ObstacleQueue && explanation.Ahead == 0 && len(explanation.Elsewhere) > 0:
		text = apitypes.QuoteList(explanation.Elsewhere) + " must also be free"
	case explanation.Obstacle == client.ObstacleQueue && explanation.Ahead == 0,
		explanation.Obstacle == client.ObstacleNone:
		text = "the lock is being granted"
		if explanation.Lock.LastResult.Outcome.Unfinished() { // only a retry waits long for a free lock
			text = "the retry of an unfinished run is delayed"
		}
	}
	return text
}
