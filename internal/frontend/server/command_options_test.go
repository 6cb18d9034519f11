package server_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func TestBadOptionsLoseNoHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		c := cluster.connect(0)
		ref := c.openSession(1)
		token := c.call(c.newAcquire(ref, 1, 0, "a"), wire.Granted).Token
		failed := wire.Option{Tag: locktypes.TagOutcome, Number: uint64(locktypes.Failed), Droppable: true}
		release := func(options ...wire.Option) *wire.Release {
			m := c.newRelease(ref, 2, "a", token)
			m.Options = options
			return m
		}
		acquire := func(options ...wire.Option) *wire.Acquire {
			m := c.newAcquire(ref, 2, 0, "b")
			m.Options = options
			return m
		}
		for _, test := range []struct {
			request wire.Message
			code    wire.Code
			text    string
		}{
			{release(wire.Option{Tag: 50}), wire.Unsupported, "unknown option 50"},
			{acquire(wire.Option{Tag: 50}), wire.Unsupported, "unknown option 50"},
			{acquire(failed), wire.Invalid, "does not apply"},
			{acquire(wire.Option{Tag: locktypes.TagJobs, Number: 1}), wire.Invalid, "reserved"},
			{release(failed, failed), wire.Invalid, "duplicate"},
			{release(wire.Option{Tag: locktypes.TagOutcome, Number: 4}), wire.Invalid, "outcome: 4"},
			{release(wire.Option{Tag: locktypes.TagExitCode}), wire.Invalid, "requires an outcome"},
			{release(failed, wire.Option{Tag: locktypes.TagMessage, Data: []byte{0xff}}), wire.Invalid, "UTF-8"},
		} {
			c.send(test.request)
			f := expect[*wire.Failure](c)
			if f.Code != test.code || !f.NoEffect || !strings.Contains(f.Text, test.text) {
				t.Errorf("%+v: got %+v, want %v with %q", test.request, f, test.code, test.text)
			}
		}
		c.call(release(wire.Option{Tag: 50, Droppable: true}, failed), wire.OK)
		if got := c.call(c.newAcquire(ref, 3, 0, "a"), wire.Granted).PreviousResult; got.Outcome != locktypes.Failed {
			t.Errorf("got the previous result %+v, want a failure", got)
		}
	})
}
