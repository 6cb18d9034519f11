package checkpoint_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// model is a reference state. Like the lock table, it maintains its hash incrementally and produces
// change sets.
type model struct {
	records map[string]string
	head    checkpoint.Head
	sum     session.Hash
}

func newModel() *model { return &model{records: map[string]string{}} }

func config(index raft.Index) raft.Config {
	return raft.Config{
		Index:  index,
		Voters: []raft.Peer{{ID: raft.PeerID{Node: 1, Incarnation: 2}, Address: "127.0.0.1:7401"}},
	}
}

func digest(key, value string) session.Hash { return session.Digest([]byte(key + value)) }

func put(key, value string) checkpoint.Record {
	return checkpoint.Record{Key: []byte(key), Value: []byte(value)}
}

func del(key string) checkpoint.Record { return checkpoint.Record{Key: []byte(key)} }

// apply applies records to the model and returns the corresponding change set.
func (m *model) apply(index raft.Index, records ...checkpoint.Record) checkpoint.ChangeSet {
	for _, r := range records {
		key := string(r.Key)
		if old, ok := m.records[key]; ok {
			m.sum = m.sum.Minus(digest(key, old))
			delete(m.records, key)
		}
		if r.Value != nil {
			m.records[key] = string(r.Value)
			m.sum = m.sum.Plus(digest(key, string(r.Value)))
		}
	}
	meta := fmt.Sprintf("meta of %d", index)
	m.head = checkpoint.Head{
		Index: index, Term: raft.Term(1 + index/10),
		Config: config(1 + index/7),
		Meta:   []byte(meta),
		Hash:   m.sum.Plus(digest(string(checkpoint.MetaKey), meta)),
		Count:  len(m.records),
	}
	return checkpoint.ChangeSet{Head: m.head, Records: records}
}

func (m *model) clone() *model {
	return &model{records: maps.Clone(m.records), head: m.head, sum: m.sum}
}

// step applies and returns the change set for index. It is deterministic, so parent and child
// processes agree.
func (m *model) step(index raft.Index) checkpoint.ChangeSet {
	records := make([]checkpoint.Record, 0, 60)
	for i := range 50 {
		key := fmt.Sprintf("l/%04d", (int(index)*37+i*11)%700)
		if (int(index)+i)%5 == 0 {
			records = append(records, del(key))
		} else {
			records = append(records, put(key, fmt.Sprintf("%d of %d %0100d", i, index, i)))
		}
	}
	return m.apply(index, records...)
}

// modelAt returns the model after steps 1 through index.
func modelAt(index raft.Index) *model {
	m := newModel()
	for i := raft.Index(1); i <= index; i++ {
		m.step(i)
	}
	return m
}

// check loads s and compares its records and head with the model.
func (m *model) check(t testing.TB, s checkpoint.State, installed bool) {
	t.Helper()
	records, err := load(s)
	if err != nil {
		t.Fatalf("Load: %v", err)
	}
	if !maps.Equal(m.records, records) { // much faster than cmp.Diff
		t.Fatalf("records (-want +got):\n%s", cmp.Diff(m.records, records))
	}
	m.checkHead(t, s, installed)
}

func (m *model) checkHead(t testing.TB, s checkpoint.State, installed bool) {
	t.Helper()
	want := m.head
	want.Installed = installed
	if diff := cmp.Diff(want, s.Head()); diff != "" {
		t.Fatalf("head (-want +got):\n%s", diff)
	}
}

func load(s checkpoint.State) (map[string]string, error) {
	records := map[string]string{}
	last := ""
	err := s.Load(func(r checkpoint.Record) error {
		if string(r.Key) <= last {
			return fmt.Errorf("key %q is out of order after %q", r.Key, last)
		}
		last = string(r.Key)
		records[last] = string(r.Value)
		return nil
	})
	return records, err
}

// mustLoad loads s and discards the records.
func mustLoad(t testing.TB, s checkpoint.Store) checkpoint.Store {
	t.Helper()
	if _, err := load(s); err != nil {
		t.Fatalf("Load: %v", err)
	}
	return s
}

func mustFlush(t testing.TB, s checkpoint.Store, sets ...checkpoint.ChangeSet) {
	t.Helper()
	for _, set := range sets {
		if err := s.Flush(set); err != nil {
			t.Fatalf("Flush at index %d: %v", set.Index, err)
		}
	}
}

func mustClose(t testing.TB, c io.Closer) {
	t.Helper()
	if err := c.Close(); err != nil {
		t.Fatalf("Close: %v", err)
	}
}

// readSnapshot returns the metadata and the contents of a snapshot of s.
func readSnapshot(t testing.TB, s checkpoint.Store) (raft.SnapshotMeta, []byte) {
	t.Helper()
	snapshot, err := s.Snapshot()
	if err != nil {
		t.Fatalf("Snapshot: %v", err)
	}
	b, err := io.ReadAll(snapshot)
	if err := errors.Join(err, snapshot.Close()); err != nil {
		t.Fatalf("read snapshot: %v", err)
	}
	return snapshot.Mark(), b
}

// sampleStream returns a snapshot of a new store to which sets have been applied.
func sampleStream(t testing.TB, sets ...checkpoint.ChangeSet) (raft.SnapshotMeta, []byte) {
	t.Helper()
	s := mustLoad(t, checkpoint.OpenMemory(&checkpoint.Media{}))
	mustFlush(t, s, sets...)
	return readSnapshot(t, s)
}

func mustRestore(t testing.TB, s checkpoint.Store, meta raft.SnapshotMeta, stream []byte) checkpoint.Staged {
	t.Helper()
	staged, err := s.Restore(meta, bytes.NewReader(stream))
	if err != nil {
		t.Fatalf("Restore: %v", err)
	}
	return staged
}
