package page

import "github.com/lockd/lockd/internal/protocol/wire"

// Sizes for estimating whether a response fits in a frame.
const (
	MaxBytes       = wire.MaxFrameSize - 8<<10 // maximum size of the entries in a response
	StructOverhead = 200                       // maximum encoded size of a struct, excluding its strings
	StringOverhead = 5                         // maximum size of a string header
)

// Budget is the number of bytes that remain available in a response.
type Budget int

// Reserve deducts the size of a struct whose strings have the given lengths. It returns false, and
// deducts nothing, if the struct does not fit.
func (b *Budget) Reserve(lengths ...int) bool {
	size := StructOverhead
	for _, n := range lengths {
		size += n + StringOverhead
	}
	if size > int(*b) {
		return false
	}
	*b -= Budget(size)
	return true
}

// Limit returns the page size for a requested limit. Zero selects the maximum, because a client
// could never finish paging through empty pages.
func Limit(requested uint64) int {
	if requested == 0 || requested > wire.MaxEntries {
		return wire.MaxEntries
	}
	return int(requested)
}
