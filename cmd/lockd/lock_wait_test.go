package main

import (
	"bytes"
	"context"
	"flag"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
)

// TestWaitIsLoggedOnce checks that without a terminal, a long wait is logged once and a short wait
// is not logged.
func TestWaitIsLoggedOnce(t *testing.T) {
	lock := client.LockInfo{
		Name:    "a",
		Held:    1,
		Holders: []client.Holder{{Person: client.Person{Identity: "db1:7"}, Since: time.Minute}},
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
			client.Explanation{Lock: lock},
			time.Hour,
			"lockd: waiting: \"a\" is held by db1:7 for 1m; next in the queue\n",
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var buf bytes.Buffer
			c := &cmdContext{
				program: newProgram(nil, io.Discard, &buf),
				flags:   cli.NewContext(nil, flag.NewFlagSet("", flag.ContinueOnError), nil),
			}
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
