package locktable

// maxTombstones is the maximum number of tombstones. Beyond it, the oldest is evicted.
const maxTombstones = 1 << 16

// tombstone records that the last hold of a removed lock ended abnormally. The ending is reported
// to the next holder, which may have to recover unfinished work.
type tombstone struct {
	name    string
	key     uint64 // the tombstone with the lowest key is evicted first
	ending  Ending
	removed bool
	row     rowState
}

type tombstones struct {
	byName map[string]*tombstone
	order  orderedList[tombstone] // by key
}

// addTombstone adds a tombstone for a name, which must not already have one.
func (t *Table) addTombstone(name string, e Ending) {
	if t.tombstones.order.len() >= maxTombstones {
		t.removeTombstone(t.tombstones.order.first())
	}
	stone := &tombstone{name: name, key: t.nextOrdinal(), ending: e}
	t.tombstones.byName[name] = stone
	t.tombstones.order.push(stone.key, stone)
	t.touch(stone)
}

// takeTombstone removes the tombstone for a name and returns its ending. It returns the zero value
// if there is no tombstone.
func (t *Table) takeTombstone(name string) Ending {
	if len(t.tombstones.byName) == 0 {
		return Ending{}
	}
	stone := t.tombstones.byName[name]
	if stone == nil {
		return Ending{}
	}
	t.removeTombstone(stone)
	return stone.ending
}

func (t *Table) removeTombstone(stone *tombstone) {
	stone.removed = true
	delete(t.tombstones.byName, stone.name)
	t.tombstones.order.remove(stone.key)
	t.touch(stone)
}
