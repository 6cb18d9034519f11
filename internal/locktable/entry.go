package locktable

// entryPosition identifies the log entry that is being applied, or else the last one that was
// applied. It numbers the records that the entry places in an order.
type entryPosition struct {
	index, term uint64
	lastOrdinal uint64 // number of calls to nextOrdinal in this entry
}

// advance moves to a later entry.
func (e *entryPosition) advance(index, term uint64) { *e = entryPosition{index: index, term: term} }

// nextOrdinal returns a number that is greater than all previous results, in this entry and in
// earlier ones.
func (e *entryPosition) nextOrdinal() uint64 {
	e.lastOrdinal++
	return e.index<<ordinalBits | e.lastOrdinal
}

// ordinalBits is wide enough to number all records that one entry can change.
const ordinalBits = 12
