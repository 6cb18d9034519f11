package checkpoint_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// toChangeSet converts lock table changes to a change set, as a server does.
func toChangeSet(c locktable.Changes) checkpoint.ChangeSet {
	position := raft.Position{Index: raft.Index(c.Index), Term: raft.Term(c.Term)}
	s := checkpoint.ChangeSet{
		Position: position, Config: config(1),
		Meta:  c.Meta,
		Hash:  c.Hash,
		Count: c.Count,
	}
	for _, r := range c.Records {
		s.Records = append(s.Records, checkpoint.Record(r))
	}
	return s
}

func loadTable(s checkpoint.State) (*locktable.Table, error) {
	head := s.Head()
	l, err := locktable.NewLoader(uint64(head.Index), uint64(head.Term), head.Meta)
	if err != nil {
		return nil, err
	}
	if err := s.Load(func(r checkpoint.Record) error { return l.Add(locktable.Record(r)) }); err != nil {
		return nil, err
	}
	return l.Done(head.Hash, head.Count)
}

// TestLockTableRoundTrip checks that this package computes the same hash as the lock table, and
// that the table can be rebuilt from the stored records.
func TestLockTableRoundTrip(t *testing.T) {
	dir := t.TempDir()
	d := openDisk(t, dir)
	mustLoad(t, d)
	table, index := locktable.NewTable(), uint64(0)
	apply := func(command []byte) {
		t.Helper()
		index++
		if _, err := table.Apply(index, 1, command); err != nil {
			t.Fatal(err)
		}
		if table.Full() || index%40 == 0 {
			mustFlush(t, d, toChangeSet(table.Cut()))
		}
	}
	apply(locktable.Encode(&locktable.Open{ID: session.ID{1}, TTL: time.Minute}))
	ref := session.Ref{ID: session.ID{1}, Index: 1}
	for seq := uint64(1); seq <= 3000; seq++ {
		request := locktable.Request{Session: ref, Seq: seq, Acked: seq - 1}
		if seq%3 == 0 {
			apply(
				locktable.Encode(
					&locktable.Release{Request: request, Name: fmt.Sprint("jobs/", seq-1), Token: seq / 3},
				),
			)
			continue
		}
		apply(locktable.Encode(&locktable.Acquire{
			Request:  request,
			Names:    []string{fmt.Sprint("jobs/", seq)},
			Mode:     locktable.Exclusive,
			Wait:     locktable.Forever,
			Owner:    seq,
			Value:    []byte("value"),
			Metadata: []byte("metadata"),
		}))
	}
	if changes := table.Cut(); changes.Index > uint64(d.Head().Index) {
		mustFlush(t, d, toChangeSet(changes))
	}
	hash, count := table.Hash()
	if count < 2000 {
		t.Fatalf("got %d records, want at least 2000", count)
	}
	mustClose(t, d)
	d = openDisk(t, dir)
	reloaded, err := loadTable(d)
	if err != nil {
		t.Fatal(err)
	}
	if h, n := reloaded.Hash(); h != hash || n != count {
		t.Errorf("reloaded table has hash %s and %d records, want %s and %d", h, n, hash, count)
	}
}
