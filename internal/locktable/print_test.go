package locktable_test

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

func formatReply(r locktable.Reply) string {
	out := r.Code.String()
	add := func(name string, v uint64) {
		if v != 0 {
			out += fmt.Sprintf(" %s=%d", name, v)
		}
	}
	add("token", r.Token)
	if r.Floor != r.Token {
		add("floor", r.Floor)
	}
	add("slot", uint64(r.Slot))
	add("ahead", uint64(r.Ahead))
	add("behind", uint64(r.Behind))
	if r.Deadline != 0 {
		out += " until=" + r.Deadline.String()
	}
	if r.Previous.How != locktable.NotEnded {
		out += fmt.Sprintf(" previous=%s(%d)", r.Previous.How, r.Previous.Token)
	}
	if r.PreviousResult.Outcome != 0 {
		out += " outcome=" + r.PreviousResult.Outcome.String()
	}
	if r.PreviousResult.HasExitCode {
		out += fmt.Sprintf(" exit=%d", r.PreviousResult.ExitCode)
	}
	return out + fmt.Sprintf(" @%d", r.Index)
}

func (env *scriptEnv) sessionName(ref session.Ref) string {
	for name, other := range env.sessions {
		if other == ref {
			return name
		}
	}
	if ref == (session.Ref{}) {
		return "-"
	}
	return strings.TrimRight(string(ref.ID[:]), "\x00")
}

func (env *scriptEnv) formatEffect(e locktable.Effect) string {
	switch e.Kind {
	case locktable.Opened:
		return "opened " + env.sessionName(e.Session)
	case locktable.Ended:
		return fmt.Sprintf("ended %s: %s", env.sessionName(e.Session), e.How)
	case locktable.WaitEnded:
		return fmt.Sprintf("wait %s %d ended: %s", env.sessionName(e.Session), e.Seq, formatReply(e.Reply))
	case locktable.Revoked:
		return fmt.Sprintf("revoked %s token=%d: %s", e.Name, e.Token, e.How)
	case locktable.Breaking:
		return fmt.Sprintf("breaking %s token=%d of %s", e.Name, e.Token, env.sessionName(e.Session))
	case locktable.Nominated:
		return fmt.Sprintf("nominated for %s: %s %d", e.Name, env.sessionName(e.Session), e.Seq)
	case locktable.SuccessorReady:
		return fmt.Sprintf("successor for %s token=%d is ready: notify %s", e.Name, e.Token, env.sessionName(e.Session))
	case locktable.Changed:
		return fmt.Sprintf("changed %s token=%d", e.Name, e.Token)
	}
	return fmt.Sprintf("effect %d", e.Kind)
}

func (env *scriptEnv) show(name string) string {
	v, ok := env.table.Lock(name, 100)
	if !ok {
		return "show " + name + ": free"
	}
	out := fmt.Sprintf("show %s: floor=%d newest=%d", name, v.Floor, v.Newest)
	for _, h := range v.Holders {
		out += fmt.Sprintf("\n    token=%d %s", h.Token, modeName(h.Mode))
		if len(h.Slots) > 0 {
			out += fmt.Sprint(h.Slots)
		}
		switch {
		case h.Ended != locktable.NotEnded:
			out += fmt.Sprintf(" lock-delay: %s, until=%s", h.Ended, h.Until)
		case h.Until != 0:
			out += fmt.Sprintf(" lease=%s until=%s", leaseName(h.Lease), h.Until)
		default:
			out += fmt.Sprintf(" %s owner=%d", env.sessionName(h.Session), h.Owner)
		}
		if h.Levels > 1 {
			out += fmt.Sprintf(" levels=%d", h.Levels)
		}
		if len(h.Value) > 0 {
			out += fmt.Sprintf(" value=%s", h.Value)
		}
		if len(h.Names) > 1 {
			out += " names=" + strings.Join(h.Names, ",")
		}
	}
	for i, x := range v.Waiters {
		out += fmt.Sprintf("\n    %d. %s %d %s", i+1, env.sessionName(x.Session), x.Seq, modeName(x.Mode))
		if len(x.Names) > 1 {
			out += " names=" + strings.Join(x.Names, ",")
		}
	}
	return out
}

// leaseName returns the name of a lease in the script, or its ID if the table generated it.
func leaseName(lease session.ID) string {
	if name, _, padded := strings.Cut(string(lease[:]), "\x00\x00"); padded {
		return name
	}
	return lease.String()
}

func modeName(m locktable.Mode) string {
	return [...]string{locktable.Exclusive: "exclusive", locktable.Shared: "shared", locktable.Slot: "slot"}[m]
}

// memStore is an in-memory checkpoint. It contains all records that Table.Cut returned, and the
// meta record.
type memStore struct {
	records     map[string][]byte
	lastChanges locktable.Changes
}

func newMemStore() *memStore { return &memStore{records: make(map[string][]byte)} }

// save stores the changes of an entry, and checks that a Table rebuilt from the store matches the
// original.
func (s *memStore) save(t *testing.T, table *locktable.Table) {
	t.Helper()
	s.storeChanges(t, table)
	s.check(t, table)
}

func (s *memStore) storeChanges(t *testing.T, table *locktable.Table) {
	t.Helper()
	c := table.Cut()
	if c.Index == s.lastChanges.Index+1 && len(c.Records) > locktable.MaxEntryRecords {
		t.Fatalf("entry %d changed %d records, more than the maximum", c.Index, len(c.Records))
	}
	for _, r := range c.Records {
		if r.Value == nil {
			delete(s.records, string(r.Key))
		} else {
			s.records[string(r.Key)] = r.Value
		}
	}
	s.lastChanges = c
}

func (s *memStore) check(t *testing.T, table *locktable.Table) {
	t.Helper()
	rebuilt := s.load(t)
	want, got := table.All(), rebuilt.All()
	if !reflect.DeepEqual(want, got) { // much faster than cmp.Diff
		t.Fatalf("the state rebuilt at entry %d differs (-live +rebuilt):\n%s", want.Index, cmp.Diff(want, got))
	}
	if want.Count != len(s.records) {
		t.Fatalf("entry %d: the table has %d records, but the store has %d", want.Index, want.Count, len(s.records))
	}
}

func (s *memStore) load(t testing.TB) *locktable.Table {
	t.Helper()
	loader, err := locktable.NewLoader(s.lastChanges.Index, s.lastChanges.Term, s.lastChanges.Meta)
	if err != nil {
		t.Fatal(err)
	}
	keys := make([]string, 0, len(s.records))
	for key := range s.records {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	slices.Reverse(keys) // The Loader must accept any order, so avoid the natural one.
	for _, key := range keys {
		if err := loader.Add(locktable.Record{Key: []byte(key), Value: bytes.Clone(s.records[key])}); err != nil {
			t.Fatal(err)
		}
	}
	table, err := loader.Done(s.lastChanges.Hash, s.lastChanges.Count)
	if err != nil {
		t.Fatal(err)
	}
	return table
}
