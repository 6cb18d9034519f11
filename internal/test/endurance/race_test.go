//go:build unix && race

package endurance

// censusEnabled is false under the race detector. All goroutines in the bubble are blocked during a
// census, so there is no actual race. However, the detector sees no happens-before edge between the
// census and the goroutines that timers wake afterward, and would report every container.
const censusEnabled = false
