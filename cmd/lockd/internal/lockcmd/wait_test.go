package lockcmd

import (
	"bytes"
	"context"
	"flag"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestWaitIsLoggedOnce checks that without a terminal, a long wait is logged once and a short wait
// is not logged.
func TestWaitIsLoggedOnce(t *testing.T) {
	tier.System(t)
	lock := client.LockInfo{
		Name:    "a",
		Held:    1,
		Holders: []client.Holder{{Identity: "db1:7", Since: time.Minute}},
	}
	for _, test := range []struct {
		explanation client.Explanation
		duration    time.Duration
		want        string
	}{
		{client.Explanation{Obstacle: client.ObstacleHeld, Lock: lock}, 5 * time.Second, ""},
		{
			client.Explanation{Obstacle: client.ObstacleHeld, Lock: lock},
			time.Hour,
			"lockd: waiting: \"a\" is held by db1:7 for 1m; next in the queue\n",
		},
		{
			client.Explanation{
				Obstacle: client.ObstacleHeld, Lock: lock, Ahead: 2, Expected: 90 * time.Second, Holds: 7,
			},
			time.Hour,
			"lockd: waiting: \"a\" is held by db1:7 for 1m; 2 ahead in the queue; " +
				"expected wait: about 1m30s, based on the last 7 holds\n",
		},
		{
			client.Explanation{Obstacle: client.ObstacleQueue, Lock: lock, Elsewhere: []string{"b"}},
			time.Hour,
			"lockd: waiting: \"b\" must also be free\n",
		},
		{
			client.Explanation{
				Obstacle: client.ObstacleNone,
				Lock:     client.LockInfo{LastResult: client.Result{Outcome: client.OutcomeFailed}},
			},
			time.Hour,
			"lockd: waiting: the retry of an unfinished run is delayed\n",
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var buf bytes.Buffer
			c := &runner{Context: &command.Context{
				Program: command.NewProgram(commands, nil, io.Discard, &buf),
				Flags:   cli.NewContext(nil, flag.NewFlagSet("", flag.ContinueOnError), nil),
			}}
			stop := c.reportWait(t.Context(),
				func(context.Context) (client.Explanation, error) { return test.explanation, nil })
			time.Sleep(test.duration)
			stop()
			if buf.String() != test.want {
				t.Errorf("got %q, want %q", buf.String(), test.want)
			}
		})
	}
}

func TestWaitStatusKeepsEstimateAt80Columns(t *testing.T) {
	tier.System(t)
	const width = 80 - waitLabelWidth
	h := client.Holder{
		Identity: "nightly-report-7d9f8c6b5-x2x9k.batch.svc.cluster.local:1-3fa9c2",
		Since:    time.Minute, Liveness: client.Liveness{State: client.LivenessConnected},
	}
	e := client.Explanation{
		Obstacle: client.ObstacleHeld,
		Lock:     client.LockInfo{Name: "jobs/nightly", Held: 1, Holders: []client.Holder{h}},
		Ahead:    2, Expected: 90 * time.Second, Holds: 7,
	}
	check := func(want string) {
		t.Helper()
		if got := formatWaitStatus(e, width); got != want || utf8.RuneCountInString(got) > width {
			t.Errorf("got %q, want %q in at most %d columns", got, want, width)
		}
	}
	check("about 1m30s; 2 ahead; held by nightly-repo…cal:1-3fa9c2 for 1m")
	e.Lock.Holders[0].Liveness.State, e.Ahead, e.Expected = client.LivenessDisconnected, 0, 0
	check("longer than usual; next; held by nightly…-3fa9c2, disconnected")
}

func TestLongWaitExplainsTimeoutFlag(t *testing.T) {
	tier.System(t)
	const hint = "lockd: --timeout does not limit the wait for a lock; to give up after 2s, use --wait 2s\n"
	for args, want := range map[string]int{
		"lock a --timeout 2s": 1, "lock a --timeout 2s --wait 2h": 0, "lock a": 0, "elect a --timeout 2s": 0,
	} {
		synctest.Test(t, func(t *testing.T) {
			var buf bytes.Buffer
			p := command.NewProgram(func(p *command.Program) []*cli.Command {
				lock, elect := Lock(p), Elect(p)
				lock.Action = action(p, func(ctx context.Context, c *runner) error {
					for range 2 { // a request can be queued several times
						stop := c.reportWait(ctx,
							func(context.Context) (client.Explanation, error) { return client.Explanation{}, nil })
						time.Sleep(time.Hour)
						stop()
					}
					return nil
				})
				elect.Action = lock.Action
				return []*cli.Command{lock, elect}
			}, nil, io.Discard, &buf)
			code := p.Run(t.Context(), strings.Fields(args))
			if got := strings.Count(buf.String(), hint); code != 0 || got != want {
				t.Errorf("%q: got exit code %d and %d hints, want 0 and %d; stderr: %s", args, code, got, want, &buf)
			}
		})
	}
}
