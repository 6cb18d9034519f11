package locktable_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/locktable"
)

// TestHoldEndedCarriesBreakMark ends a broken hold in every possible way. The table is reloaded
// before each step, so the mark must also survive a checkpoint.
func TestHoldEndedCarriesBreakMark(t *testing.T) {
	const (
		operator = " token=1 by=ann reason=stuck for=ops:0:0:0"
		graceful = "break x grace=10s" + operator
		now      = "break x now" + operator
	)
	for name, test := range map[string]struct {
		script []string
		how    locktable.EndReason
		grace  int // seconds
	}{
		"grace ended": {[]string{"acquire S 1 x", graceful, "end-broken x token=1"}, locktable.Broken, 10},
		"released":    {[]string{"acquire S 1 x", graceful, "release S 2 x token=1"}, locktable.Broken, 10},
		"closed":      {[]string{"acquire S 1 x", graceful, "close S"}, locktable.Broken, 10},
		"expired":     {[]string{"acquire S 1 x", graceful, "expire S"}, locktable.Expired, 10},
		"immediate":   {[]string{"acquire S 1 x,y", now}, locktable.Broken, 0},
		"immediate without repeating the reason": {
			[]string{"acquire S 1 x", graceful, "break x now token=1 by=ann for=ops:0:0:0"}, locktable.Broken, 0,
		},
		"immediate by another operator": {
			[]string{"acquire S 1 x", "break x token=1 grace=1h by=bob reason=other", now}, locktable.Broken, 0,
		},
		"lease expired": {
			[]string{"acquire S 1 x lease=L:1m for=team:0:0:0", graceful, "time 2m", "tick"}, locktable.Broken, 10,
		},
		"lease, immediate": {[]string{"acquire S 1 x lease=L:1m", now}, locktable.Broken, 0},
		"minimum hold": {
			[]string{"acquire S 1 x min=1h", graceful, "release S 2 x token=1"}, locktable.Broken, 10,
		},
		"retained": {[]string{"acquire S 1 x min=1h", "release S 2 x token=1", graceful}, locktable.Broken, 0},
	} {
		t.Run(name, func(t *testing.T) {
			env, last := newScriptEnv(t), len(test.script)-1
			for _, line := range slices.Concat([]string{"upgrade 5", "open S"}, test.script[:last]) {
				env.runLine(line)
				env.runLine("reload")
			}
			events := env.apply(env.command(parseLine(test.script[last]))).Events
			if want := 1 + strings.Count(test.script[0], ","); len(events) != want {
				t.Fatalf("got events %+v, want %d", events, want)
			}
			want := &locktable.BreakMark{
				By: "ann", Account: "ops", Reason: "stuck", Grace: time.Duration(test.grace) * time.Second,
			}
			for _, e := range events {
				if diff := cmp.Diff(want, e.Broken); diff != "" || e.Kind != locktable.HoldEnded || e.How != test.how {
					t.Errorf("got event kind %d, end reason %v, want %v; mark (-want +got):\n%s",
						e.Kind, e.How, test.how, diff)
				}
			}
			env.runLine("open T")
			reply := env.apply(env.command(parseLine("acquire T 1 x"))).Reply
			if want := (locktable.HoldEnd{How: test.how, Token: 1}); reply.Previous != want {
				t.Errorf("a later holder got previous hold %+v, want %+v", reply.Previous, want)
			}
		})
	}
}

// TestBreakAccountRequiresVersion5 checks that the state at version 4 does not depend on the
// operator's account, which release 0.2.0 does not store.
func TestBreakAccountRequiresVersion5(t *testing.T) {
	for version, wantSame := range map[string]bool{"4": true, "5": false} {
		var states []any
		for _, account := range []string{"", " for=ops:0:0:0"} {
			env := newScriptEnv(t)
			for _, line := range []string{"upgrade " + version, "open S", "acquire S 1 x"} {
				env.runLine(line)
			}
			env.runLine("break x token=1" + account)
			states = append(states, env.table.All().Hash)
		}
		if same := states[0] == states[1]; same != wantSame {
			t.Errorf("version %s: equal hashes = %t, want %t", version, same, wantSame)
		}
	}
}
