//go:build !linux

package proctree

import (
	"os"
	"os/signal"
)

// Ancestors observes the ancestors of the calling process. The zero value is ready to use.
type Ancestors struct{}

// IncludeOrphans does nothing, because the guardians of this system wait for no orphans by default.
func (*Ancestors) IncludeOrphans() {}

// DeclareSuccessor does nothing, for the same reason as [Ancestors.IncludeOrphans].
func DeclareSuccessor(int) (withdraw func()) { return func() {} }

// Awaited reports, for each of the given number of enclosing process trees, whether that tree
// cannot finish before the calling process exits. This system does not reveal what the ancestors
// are blocked on, so the process counts as awaited unless a shell started it with "&".
func (*Ancestors) Awaited(trees int) []bool {
	result := make([]bool, trees)
	for i := range result {
		result[i] = !signal.Ignored(os.Interrupt)
	}
	return result
}
