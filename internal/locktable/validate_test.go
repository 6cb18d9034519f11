package locktable_test

import (
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// TestValidate checks that Validate names the invalid field, and that Apply rejects the same
// commands from the cluster version that introduced each rule.
func TestValidate(t *testing.T) {
	acquire := func(change func(*locktable.Acquire)) locktable.Command {
		cmd := &locktable.Acquire{Names: []string{"a"}, Mode: locktable.Exclusive}
		cmd.Seq = 1
		change(cmd)
		return cmd
	}
	id, tooLarge := session.ID{1}, make([]byte, locktable.MaxValueLen+1)
	for _, tt := range []struct {
		field      string // empty if the command is valid
		minVersion uint64 // first cluster version that rejects the command
		cmd        locktable.Command
	}{
		{"", 0, &locktable.Open{ID: id, TTL: time.Minute}},
		{"session", 2, &locktable.Open{TTL: time.Minute}},
		{"ttl", 1, &locktable.Open{ID: id}},
		{"grace", 1, &locktable.Open{ID: id, TTL: time.Minute, Grace: time.Hour}},
		{"metadata", 1, &locktable.Open{ID: id, TTL: time.Minute, Metadata: tooLarge}},
		{"incarnation", 1, &locktable.Incarnate{}},
		{"", 0, acquire(func(c *locktable.Acquire) { c.Names = []string{"a", "ä"} })},
		{"names", 1, acquire(func(c *locktable.Acquire) { c.Names = nil })},
		{"names[0]", 1, acquire(func(c *locktable.Acquire) { c.Names = []string{"\xff"} })},
		{"names[1]", 1, acquire(func(c *locktable.Acquire) { c.Names = []string{"a", "a"} })},
		{"request.seq", 1, acquire(func(c *locktable.Acquire) { c.Seq = 0 })},
		{"mode", 1, acquire(func(c *locktable.Acquire) { c.Mode = 4 })},
		{"limit", 1, acquire(func(c *locktable.Acquire) { c.Mode = locktable.Slot })},
		{"wait", 1, acquire(func(c *locktable.Acquire) { c.Wait = locktable.MaxWait + 1 })},
		{"delay", 1, acquire(func(c *locktable.Acquire) { c.Delay = locktable.MaxLockDelay + 1 })},
		{"priority", 1, acquire(func(c *locktable.Acquire) { c.Priority = locktable.MaxPriority + 1 })},
		{"slot_count", 1, acquire(func(c *locktable.Acquire) { c.Count = 1 })},
		{"min_hold", 1, acquire(func(c *locktable.Acquire) { c.MinHold = locktable.MinHoldLimit + 1 })},
		{"reentrant", 1, acquire(func(c *locktable.Acquire) { c.Reentrant, c.Names = true, []string{"a", "b"} })},
		{"lease", 1, acquire(func(c *locktable.Acquire) { c.LeaseTTL = time.Hour })},
		{"lease_ttl", 2, acquire(func(c *locktable.Acquire) { c.LeaseID = id })},
		{"value", 1, acquire(func(c *locktable.Acquire) { c.Value = tooLarge })},
		{"target", 1, &locktable.Cancel{}},
		{"value", 1, &locktable.SetValue{Value: tooLarge}},
		{"ttl", 1, &locktable.RenewLease{}},
		{"new_lease", 1, &locktable.TakeLease{Token: 1, ID: id, NewID: id, TTL: time.Hour}},
		{"token", 1, &locktable.Break{Name: "a"}},
		{"reason", 1, &locktable.Break{Name: "a", Token: 1, Reason: "\xff"}},
		{"target", 1, &locktable.Ready{}},
		{"name", 1, &locktable.SetSlots{Name: "a\n"}},
	} {
		field := ""
		err := locktable.Validate(tt.cmd)
		if err != nil {
			field, _, _ = strings.Cut(err.Error(), ": ")
		}
		if field != tt.field {
			t.Errorf("Validate(%T) = %v, want invalid field %q", tt.cmd, err, tt.field)
		}
		for version := locktable.RequiredVersion(tt.cmd); version <= locktable.MaxVersion; version++ {
			table := locktable.NewTable()
			upgrade := locktable.Encode(&locktable.Upgrade{Term: 1, Version: version})
			if _, err := table.Apply(1, 1, upgrade); err != nil {
				t.Fatal(err)
			}
			applied, err := table.Apply(2, 1, locktable.Encode(tt.cmd))
			if err != nil {
				t.Fatal(err)
			}
			got, want := applied.Reply.Code == locktable.Invalid, tt.field != "" && version >= tt.minVersion
			if got != want {
				t.Errorf("%T, field %q, version %d: rejected = %t, want %t", tt.cmd, tt.field, version, got, want)
			}
		}
	}
}
