package locktable_test

import (
	"testing"

	"github.com/lockd/lockd/internal/locktable"
)

func TestTakeoverEventsCarryBothAccounts(t *testing.T) {
	env := newScriptEnv(t)
	for _, line := range []string{"upgrade 5", "open S", "acquire S 1 x lease=L:1m for=old:0:0:0"} {
		env.runLine(line)
	}
	events := env.apply(env.command(parseLine("take L x token=1 new=M ttl=1m for=new:0:0:0"))).Events
	if len(events) != 2 {
		t.Fatalf("got events %+v, want 2", events)
	}
	if e := events[0]; e.Kind != locktable.HoldEnded || e.Account != "old" {
		t.Errorf("the first event has kind %d and account %q, want an end for the old account", e.Kind, e.Account)
	}
	if e := events[1]; e.Kind != locktable.HoldStarted || e.Account != "new" {
		t.Errorf("the second event has kind %d and account %q, want a grant to the new account", e.Kind, e.Account)
	}
}
