//go:build unix && !race

package endurance

// censusEnabled reports whether the leak test may traverse live data structures.
const censusEnabled = true
