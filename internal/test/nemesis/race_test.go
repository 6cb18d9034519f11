//go:build race

package nemesis

// raceSlowdown is the maximum factor by which the race detector reduces throughput.
const raceSlowdown = 5
