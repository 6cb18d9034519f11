package lockd_test

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/locktable"
)

// This file checks the minimum holds, keys and history that data directories contain from release
// 0.3.0 on.

// storedMinHold is the minimum hold time in stored data directories. Cluster time does not advance
// while the data is stored.
const storedMinHold = 20 * 24 * time.Hour

// historyRecords lists the history records of a data directory.
type historyRecords struct {
	// Epoch is the start of the first hold. All other times are relative to it, and are stored as
	// if Epoch were the Unix epoch.
	Epoch         time.Time
	Holds         []client.HoldRecord // ended holds only
	FailedWaits   []client.FailedWait
	Summaries     []client.HistorySummary
	WaitSummaries []client.HistorySummary
}

// addDerivedFields sets the fields that a release without outcomes did not report, and that now
// follow from its records.
func (h *historyRecords) addDerivedFields() {
	for i := range h.Holds {
		r := &h.Holds[i]
		r.WaitKnown = r.Waited > 0
		if r.How == client.EndExpired || r.How == client.EndBroken {
			r.Result.Outcome = client.OutcomeInterrupted
		}
	}
}

// approximateEpoch tolerates the latency of the query, which the client adds to every time when it
// converts the ages in the response.
func approximateEpoch() cmp.Option {
	isEpoch := func(p cmp.Path) bool { return p.Last().String() == ".Epoch" }
	return cmp.FilterPath(isEpoch, cmpopts.EquateApproxTime(10*time.Minute))
}

// readHistory returns the history of all locks except newLock.
func readHistory(t *testing.T, c *client.Client) *historyRecords {
	t.Helper()
	h, err := c.QueryHistory(t.Context(), client.HistoryQuery{})
	if err != nil || h.Truncated || len(h.Holds) == 0 {
		t.Fatalf("got history %+v, %v; want a complete list of holds", h, err)
	}
	epoch := h.Holds[0].Began
	makeRelative := func(times ...*time.Time) {
		for _, p := range times {
			if !p.IsZero() {
				*p = time.Unix(0, 0).UTC().Add(p.Sub(epoch))
			}
		}
	}
	h.Holds = slices.DeleteFunc(h.Holds, func(r client.HoldRecord) bool {
		return r.Ended.IsZero() || r.Name == newLock
	})
	for i := range h.Holds {
		r := &h.Holds[i]
		makeRelative(&r.Began, &r.Ended, &r.Break.At, &r.FirstBreak.At)
	}
	for i := range h.FailedWaits {
		makeRelative(&h.FailedWaits[i].Began, &h.FailedWaits[i].Ended)
	}
	for _, summaries := range [][]client.HistorySummary{h.Summaries, h.WaitSummaries} {
		for i := range summaries {
			makeRelative(&summaries[i].From, &summaries[i].To)
		}
	}
	return &historyRecords{epoch.UTC(), h.Holds, h.FailedWaits, h.Summaries, h.WaitSummaries}
}

// checkHistoryKinds verifies that h contains every kind of record.
func checkHistoryKinds(t *testing.T, h *historyRecords) {
	t.Helper()
	for _, how := range []client.EndReason{
		client.EndReleased, client.EndExpired, client.EndBroken, client.EndHandedOver,
	} {
		if !slices.ContainsFunc(h.Holds, func(r client.HoldRecord) bool { return r.How == how }) {
			t.Errorf("the history has no hold that ended as %v", how)
		}
	}
	if len(h.FailedWaits) == 0 || len(h.Summaries) == 0 || len(h.WaitSummaries) == 0 {
		t.Errorf("the history has %d failed waits, %d summaries of holds and %d of waits; want some of each",
			len(h.FailedWaits), len(h.Summaries), len(h.WaitSummaries))
	}
}

// checkMinHolds verifies the state that fillMinHolds created. No query returns the minimum hold
// time of an active hold or a waiter, so it releases them in a copy of the node's lock table.
func checkMinHolds(t *testing.T, table *locktable.Table, prefixes []string) {
	t.Helper()
	for _, prefix := range prefixes {
		prefix += "min-hold/"
		releaseStoredHold(t, table, prefix+"held")
		releaseStoredHold(t, table, prefix+"queued") // grants the lock to the waiter
		releaseStoredHold(t, table, prefix+"queued")
		for _, name := range []string{"held", "queued", "released", "delayed"} {
			lock, _ := table.Lock(prefix+name, 2)
			if len(lock.Holders) != 1 {
				t.Fatalf("%s has holders %+v, want one", prefix+name, lock.Holders)
			}
			h := lock.Holders[0]
			if h.Retained != client.EndReleased || (h.Until-h.Since).Round(time.Hour) != storedMinHold {
				t.Errorf("%s has holder %+v, want a released hold that is retained for %v",
					prefix+name, h, storedMinHold)
			}
		}
	}
}

// checkKeys verifies that the keys that fillKeys created exist and that their owner can use them.
func checkKeys(t *testing.T, c *client.Client, prefixes []string) {
	t.Helper()
	for _, prefix := range prefixes {
		for name, expires := range map[string]bool{prefix + "key/expiring": true, prefix + "key/permanent": false} {
			info, err := c.Get(t.Context(), name)
			if err != nil || len(info.Holders) != 1 {
				t.Fatalf("get %s: %+v, %v; want one holder", name, info, err)
			}
			h := info.Holders[0]
			if !h.IsKey || len(h.Value) == 0 || (h.KeyDeadline != client.NoExpiry) != expires {
				t.Errorf("%s has holder %+v, want a key with a value (expires: %t)", name, h, expires)
			}
			update := client.KeyUpdate{Name: name, InUse: true, Token: h.Token, Deadline: h.KeyDeadline}
			if !expires { // renewing the other key would change its stored deadline
				update.Action, update.TTL, update.Value = client.KeyRenew, client.NoExpiry, h.Value
			}
			if _, err := c.UpdateKeys(t.Context(), update); err != nil {
				t.Errorf("update %s: %v", name, err)
			}
		}
	}
}
