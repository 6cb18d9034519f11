//go:build !race

package nemesis

const raceSlowdown = 1
