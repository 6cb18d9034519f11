package locktable

// position is the sort key of a waiter in a queue. It orders waiters by descending priority and
// then by the index of the entry that queued them.
type position = uint64

// maxPosition sorts after the positions of all waiters.
const maxPosition position = 1<<64 - 1

// The low indexBits bits of a position hold the entry index. The high bits hold lowestLevel minus
// the priority, which is never 0.
//
// In a stored position, high bits of 0 mean priority 0. That keeps the format compatible with
// cluster versions before 3, which had no priorities and stored only the index.
const (
	indexBits   = 56
	lowestLevel = MaxPriority + 1
)

func makePosition(priority uint8, index uint64) position {
	return uint64(lowestLevel-priority)<<indexBits | index
}

func priorityOf(p position) uint8 { return lowestLevel - uint8(p>>indexBits) }

func indexOf(p position) uint64 { return p & (1<<indexBits - 1) }

// encodePosition returns the stored form of a position. The position 0, which sorts before all
// waiters, is stored unchanged.
func encodePosition(p position) uint64 {
	if p>>indexBits == lowestLevel {
		return indexOf(p)
	}
	return p
}

func decodePosition(stored uint64) position {
	if stored != 0 && stored>>indexBits == 0 {
		return makePosition(0, stored)
	}
	return stored
}
