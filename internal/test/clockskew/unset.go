//go:build !clockskew

package clockskew

// Enabled reports whether the binary was built with the clockskew tag.
const Enabled = false

// Set does nothing without the clockskew build tag.
func Set(Clock) {}
