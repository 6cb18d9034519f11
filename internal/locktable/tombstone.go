package locktable

// maxTombstones is the maximum number of tombstones. Beyond it, the oldest is evicted.
const maxTombstones = 1 << 16

// tombstone records that the last hold of a removed lock ended abnormally. The end reason is
// reported to the next holder, which may have to recover unfinished work.
type tombstone struct {
	name    string
	key     uint64 // the tombstone with the lowest key is evicted first
	lastEnd lastEnd
	removed bool
	row     rowState
}

type tombstones struct {
	byName map[string]*tombstone
	order  orderedList[tombstone] // by key
}

// addTombstone adds a tombstone for a name, which must not already have one.
func (t *Table) addTombstone(name string, e lastEnd) {
	if t.tombstones.order.len() >= maxTombstones {
		t.removeTombstone(t.tombstones.order.first())
	}
	ts := &tombstone{name: name, key: t.entry.nextOrdinal(), lastEnd: e}
	t.tombstones.byName[name] = ts
	t.tombstones.order.push(ts.key, ts)
	t.touch(ts)
}

// takeTombstone removes the tombstone for a name and returns how the lock's last hold ended. It
// returns the zero value if there is no tombstone.
func (t *Table) takeTombstone(name string) lastEnd {
	if len(t.tombstones.byName) == 0 {
		return lastEnd{}
	}
	ts := t.tombstones.byName[name]
	if ts == nil {
		return lastEnd{}
	}
	t.removeTombstone(ts)
	return ts.lastEnd
}

func (t *Table) removeTombstone(ts *tombstone) {
	ts.removed = true
	delete(t.tombstones.byName, ts.name)
	t.tombstones.order.remove(ts.key)
	t.touch(ts)
}
