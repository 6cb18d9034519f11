package locktable_test

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/session"
)

// TestCorruptRecordsNeverPanic corrupts each byte of each record in turn, and loads the result with
// a matching hash. A state that loads may be wrong, but neither loading nor using it may panic.
func TestCorruptRecordsNeverPanic(t *testing.T) {
	tier.Full(t)
	state := sampleState(t)
	numLoaded := 0
	for i := range len(state.Records) + 1 {
		for offset := 0; ; offset++ {
			corrupt := slices.Clone(state.Records)
			meta := state.Meta
			value := &meta
			if i < len(corrupt) {
				value = &corrupt[i].Value
			}
			if offset == len(*value) {
				break
			}
			for _, mask := range []byte{1, 0x40, 0xff} {
				*value = bytes.Clone(*value)
				(*value)[offset] ^= mask
				if table := tryLoad(corrupt, meta); table != nil {
					numLoaded++
					exerciseTable(t, table)
				}
				(*value)[offset] ^= mask
			}
		}
	}
	if numLoaded < 100 {
		t.Fatalf("only %d corrupt states loaded, want at least 100", numLoaded)
	}
}

func tryLoad(records []locktable.Record, meta []byte) *locktable.Table {
	l, err := locktable.NewLoader(1000, 1, meta)
	if err != nil {
		return nil
	}
	hash := session.Digest(append([]byte{locktable.MetaKey}, meta...))
	for _, r := range records {
		if l.Add(r) != nil {
			return nil
		}
		hash = hash.Plus(session.Digest(append(bytes.Clone(r.Key), r.Value...)))
	}
	table, err := l.Done(hash, len(records))
	if err != nil {
		return nil
	}
	return table
}

// exerciseTable uses every lock in the table and advances the clock past all deadlines.
func exerciseTable(t *testing.T, table *locktable.Table) {
	t.Helper()
	index, _ := table.Index()
	fx := &fixture{t: t, table: table, index: index, seqs: make(map[session.Ref]uint64)}
	for _, clock := range []time.Duration{0, 2 * time.Minute, 48 * time.Hour} {
		fx.clock = clock
		s := fx.open()
		for _, name := range append(table.Names(""), "tombstone", "new") {
			table.Lock(name, 10)
			table.CheckToken(name, 1)
			fx.acquire(s, locktable.Shared, time.Second, name)
			fx.acquire(s, locktable.Exclusive, locktable.Forever, name)
		}
		for range 5 {
			fx.apply(&locktable.Tick{Term: 1})
		}
		table.Cut()
		table.All()
	}
}
