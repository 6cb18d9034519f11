package history_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/history"
)

func TestStandbyIsNotContentionHoweverItEnds(t *testing.T) {
	ends := []wire.Code{wire.Granted, wire.Cancelled, wire.TimedOut}
	for code := wire.Skipped; code <= wire.JobTableFull; code++ {
		ends = append(ends, code)
	}
	for _, end := range ends {
		var log history.Log
		m, now := newModel(), time.Unix(1e9, 0)
		apply := func(events ...locktable.Event) {
			log.Count(m, events)
			log.Apply(now, m, events)
		}
		apply()
		e := locktable.Event{Kind: locktable.WaitStarted, Name: "job", At: m.clock, Since: m.clock, Standby: true}
		m.waiting["job"] = []time.Duration{m.clock}
		apply(e)

		m.clock, now, m.waiting["job"] = m.clock+time.Minute, now.Add(time.Minute), nil
		e.Kind, e.At, e.Code = locktable.WaitFailed, m.clock, locktable.Code(end)
		if end == wire.Granted {
			e = locktable.Event{Kind: locktable.HoldStarted, Name: "job", At: m.clock, Waited: time.Minute}
		}
		apply(e)
		if top, _ := log.Top(now.Add(time.Second), 1); len(top) > 0 {
			t.Errorf("%v: got the contended locks %+v, want none", end, top)
		}
		for _, name := range []string{"", "job"} {
			minutes, _ := log.Timeline(now, name, nil)
			for _, minute := range minutes {
				if minute.Waited != 0 || minute.Longest != 0 {
					t.Errorf("%v: the timeline of %q has the minute %+v, want no waits", end, name, minute)
				}
			}
		}
	}
}
