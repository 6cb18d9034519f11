package locktable

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"
)

// Tokens must increase over the whole history of a cluster. That includes restoring a snapshot
// twice, restoring an older snapshot, and restoring on another machine with no record of later
// grants. In these cases, only time orders the clusters. Each incarnation of the cluster (a
// new, restored or recovered cluster) therefore starts its tokens at a seed that is derived from
// the wall clock. Seeds grow faster than a cluster can issue tokens, so no incarnation reaches the
// seed of a later one. A running cluster catches up with the clock through [RaiseTokens].
//
// This scheme depends on wall clocks in two ways:
//
//   - Clock skew must not make an earlier restore appear to be the later one. The leader therefore
//     raises the tokens to the median clock of the nodes, also when the embargo after a restore
//     (see Incarnate.Wait) ends. A majority of the clocks must be accurate.
//   - TokenSeed rejects a clock that is behind the build time, the time of the last write, or the
//     time that corresponds to the newest token. The operator must then specify the highest token.
//
// Version 0.1.0 counted time from 2020. After a restore, it raised the counter by at least 2^42
// tokens, which corresponds to twelve days. The current version counts from 2015, so its seeds
// exceed the tokens of version 0.1.0 even after 150 consecutive restores.

// seedShift reserves about four million tokens for each second since tokenEpoch.
const seedShift = 22

// tokenGap is the minimum amount by which an Incarnate without Exact raises the token counter.
const tokenGap = 1 << 42

// tokenEpoch is the time that corresponds to token 0. A wall clock is plausible between
// minWallClock and maxWallClock. The seed for maxWallClock is below MaxSeed.
var (
	tokenEpoch   = time.Date(2015, 1, 1, 0, 0, 0, 0, time.UTC)
	minWallClock = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	maxWallClock = time.Date(2080, 1, 1, 0, 0, 0, 0, time.UTC)
)

// ErrWallClock is returned by [TokenSeed] if the wall clock is implausible.
var ErrWallClock = errors.New("implausible wall clock")

// TokenSeed returns the token seed for an incarnation that starts at the time wall. It is the only
// use of a wall clock in this package.
//
// The other arguments are lower bounds: build is the build time of the binary, saved is the time at
// which the cluster's state was last written (zero if unknown), and counter is the newest known
// token. If wall contradicts one of them, TokenSeed returns an error that wraps [ErrWallClock], and
// the operator must supply the seed.
func TokenSeed(wall, build, saved time.Time, counter uint64) (uint64, error) {
	switch {
	case wall.Before(build):
		return 0, fmt.Errorf("%w: %s is before the build time of this binary (%s)",
			ErrWallClock, wall.UTC(), build.UTC())
	case wall.Before(saved):
		return 0, fmt.Errorf("%w: %s is before the state was saved (%s)", ErrWallClock, wall.UTC(), saved.UTC())
	case wall.Before(minWallClock) || wall.After(maxWallClock):
		return 0, fmt.Errorf("%w: %s is out of range", ErrWallClock, wall.UTC())
	}
	elapsed := wall.Sub(tokenEpoch)
	seed := uint64(elapsed/time.Second)<<seedShift + uint64(elapsed%time.Second)<<seedShift/uint64(time.Second)
	if seed < counter {
		return 0, fmt.Errorf("%w: token seed %d is below token %d, which was already granted",
			ErrWallClock, seed, counter)
	}
	return seed, nil
}

// RaiseTokens raises the token counter to Seed, which must not exceed [MaxSeed]. The leader
// proposes it so that tokens also increase if the whole cluster was reverted to an earlier state.
// It requires cluster version 7. The counter never decreases.
type RaiseTokens struct {
	Header
	Seed uint64 // see [TokenSeed]
}

const kindRaiseTokens kind = 27

func (*RaiseTokens) kind() kind { return kindRaiseTokens }

// apply does nothing, because [Table.Apply] raises the counter before it fires deadlines, which can
// grant locks.
func (*RaiseTokens) apply(*Table) Reply { return Reply{Code: OK} }

func (c *RaiseTokens) appendTo(b []byte) []byte { return binary.AppendUvarint(b, c.Seed) }

func (c *RaiseTokens) read(r *reader) { c.Seed = r.Uint64() }

func (c *RaiseTokens) validate(uint64) error {
	if c.Seed > MaxSeed {
		return fmt.Errorf("seed: %d exceeds the maximum of %d", c.Seed, uint64(MaxSeed))
	}
	return nil
}
