package locktable_test

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// largestReport returns the options of a release, each with the maximum size.
func largestReport() *locktable.Options {
	return &locktable.Options{
		Result: locktable.Result{
			Outcome: locktypes.Failed, HasExitCode: true, ExitCode: math.MaxUint32,
			Message: strings.Repeat("m", locktypes.MaxMessageLen),
		},
		HoldSpan: make([]byte, locktypes.TraceContextLen), UnixMilli: math.MaxInt64,
	}
}

// setRandomOptions adds options to most of the commands that accept some, and to a few others.
func setRandomOptions(rng *rand.Rand, cmd locktable.Command) {
	o := &locktable.Options{}
	switch c := cmd.(type) {
	case *locktable.Acquire:
		o.Jobs = rng.Uint64() & rng.Uint64() & rng.Uint64()
	case *locktable.Release, *locktable.ReleaseLease:
		if rng.IntN(2) == 0 {
			o = largestReport()
			o.Result.Outcome, o.UnixMilli = locktypes.Outcome(1+rng.IntN(3)), rng.Uint64N(1<<41)
		}
		kind := rng.IntN(6)
		o.Lost, o.Unused = kind == 0, kind == 1
	case *locktable.Close:
		o.Lost = true
	case *locktable.Expire:
		for range c.Lives {
			o.Liveness = append(o.Liveness, byte(rng.IntN(int(locktypes.Disconnected)+1)))
		}
	default:
		if rng.IntN(50) > 0 {
			return
		}
		o.Lost = true
	}
	if rng.IntN(4) > 0 {
		locktable.SetOptions(cmd, o)
	}
}

// setRandomJobOptions adds options of cluster version 8 to an Acquire that has options.
func setRandomJobOptions(rng *rand.Rand, cmd locktable.Command) {
	a, ok := cmd.(*locktable.Acquire)
	if !ok || a.Options == nil || rng.IntN(2) == 0 {
		return
	}
	a.Options.ExpectEvery, a.Options.UnixMilli = time.Duration(rng.IntN(2))*time.Hour, rng.Uint64N(1<<41)
	a.Options.RetryFailed = a.MinHold > 0 && len(a.Names) == 1 && a.Mode == locktable.Exclusive
}

// A node that skipped an option from a later version would diverge from the nodes that apply it.
func TestUnknownOptionMakesCommandMalformed(t *testing.T) {
	fx := newFixture(t)
	cmd := &locktable.Close{Options: &locktable.Options{Lost: true}, Session: fx.open()}
	const unknownTag = 99
	lost := []byte{byte(locktypes.TagLost), 1, 0, 0}
	data := bytes.Replace(locktable.Encode(cmd), lost, append([]byte{unknownTag, 1, 0}, lost...), 1)
	_, err := fx.table.Apply(fx.index+1, 1, data)
	if !errors.Is(err, locktable.ErrCommand) || !errors.Is(err, locktypes.ErrUnknownOption) {
		t.Errorf("got error %v, want a malformed command with an unknown option", err)
	}
	if _, live, _ := fx.table.Len(); live != 1 {
		t.Errorf("got %d live sessions, want 1", live)
	}
}

// The record of an expired session exists only while its cleanup is deferred, so the golden records
// cannot contain it.
func TestRecordOfExpiredSessionHasItsLiveness(t *testing.T) {
	fx := newFixture(t)
	s := fx.open()
	for _, name := range numberedNames("n", 0, locktable.MaxEntryRecords) {
		fx.acquire(s, locktable.Exclusive, 0, name)
	}
	liveness := locktable.Header{Options: &locktable.Options{Liveness: []byte{byte(locktypes.Unresponsive)}}}
	fx.apply(&locktable.Expire{Header: liveness, Term: 1, Lives: []session.Ref{s}})
	records := fx.table.All().Records
	got := records[slices.IndexFunc(records, func(r locktable.Record) bool { return r.Key[0] == 's' })].Value
	if want := []byte{3, 2, 1}; !bytes.HasPrefix(got, want) {
		t.Errorf("the record is %x, want the prefix %x", got, want)
	}
}
