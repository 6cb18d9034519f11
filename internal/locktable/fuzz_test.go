package locktable_test

import (
	"bytes"
	"errors"
	"math"
	"runtime/metrics"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// Decoding may allocate a constant plus a multiple of the input size. The constant covers the
// runtime's accounting in whole spans.
const (
	fuzzAllocBase   = 256 << 10
	fuzzAllocFactor = 16
)

// allocatedBytes returns the approximate number of bytes that f allocates. It takes the minimum of
// several runs, because the fuzzer allocates concurrently.
func allocatedBytes(f func()) uint64 {
	lowest := uint64(math.MaxUint64)
	for range 5 {
		sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
		metrics.Read(sample)
		before := sample[0].Value.Uint64()
		f()
		metrics.Read(sample)
		if lowest = min(lowest, sample[0].Value.Uint64()-before); lowest <= fuzzAllocBase {
			break
		}
	}
	return lowest
}

func checkAllocated(t *testing.T, inputLen int, n uint64) {
	t.Helper()
	if n > fuzzAllocBase+uint64(fuzzAllocFactor*inputLen) {
		t.Fatalf("%d bytes of input allocated %d bytes, more than the bound", inputLen, n)
	}
}

// FuzzDecode checks that Decode never panics or exceeds its allocation bound, and that a decoded
// command survives a round trip.
func FuzzDecode(f *testing.F) {
	for _, data := range goldenBytes(f, "commands.txt") {
		f.Add(data)
	}
	for _, data := range commandSeeds() {
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var cmd locktable.Command
		var err error
		checkAllocated(t, len(data), allocatedBytes(func() { cmd, err = locktable.Decode(data) }))
		if err != nil {
			if !errors.Is(err, locktable.ErrCommand) {
				t.Fatal(err)
			}
			return
		}
		encoded := locktable.Encode(cmd)
		decoded, err := locktable.Decode(encoded)
		if err != nil {
			t.Fatalf("decode the encoding of %+v: %v", cmd, err)
		}
		if reencoded := locktable.Encode(decoded); !bytes.Equal(reencoded, encoded) {
			t.Fatalf("round trip changed the encoding from %x to %x", encoded, reencoded)
		}
	})
}

// FuzzApply checks that any well-formed command can be applied to a populated table, and that the
// resulting state can be rebuilt from its records. Only an upgrade to an unsupported cluster
// version may fail.
func FuzzApply(f *testing.F) {
	for _, data := range goldenBytes(f, "commands.txt") {
		f.Add(data, data)
	}
	for _, first := range commandSeeds() {
		for _, second := range commandSeeds() {
			f.Add(first, second)
		}
	}
	f.Add(locktable.Encode(&locktable.Upgrade{Version: locktable.MaxVersion + 1}), []byte(nil))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		fx := newFuzzFixture(t)
		for i, data := range [][]byte{first, second} {
			if _, err := fx.table.Apply(fx.index+uint64(i)+1, 1, data); errors.Is(err, locktable.ErrVersion) {
				return
			} else if err != nil && !errors.Is(err, locktable.ErrCommand) {
				t.Fatal(err)
			}
		}
		store := newMemStore()
		store.save(t, fx.table)
	})
}

// newFuzzFixture returns a table with a hold, a waiter, a lease and a key.
func newFuzzFixture(t *testing.T) *fixture {
	t.Helper()
	fx := newFixture(t)
	s := fx.open()
	fx.acquire(s, locktable.Exclusive, 0, "a", "jobs/nightly")
	fx.acquire(s, locktable.Exclusive, time.Minute, "a")
	req := fx.request(s)
	fx.apply(&locktable.Acquire{
		Request:  req,
		Names:    []string{"l"},
		Mode:     locktable.Shared,
		LeaseID:  session.ID{'L'},
		LeaseTTL: time.Second,
		Delay:    time.Second,
	})
	fx.expect(fx.apply(fx.largestKeyUpdate(s, locktable.KeyPut, []string{"key"})).Reply.Code, locktable.OK)
	return fx
}

// commandSeeds returns commands that change the holds and the session of newFuzzFixture.
func commandSeeds() (seeds [][]byte) {
	const leaseToken, keyToken = 2, 3
	ref := session.Ref{ID: session.ID([]byte("0000000000000001")), Index: 2}
	for i, u := range []locktable.KeyUpdate{
		{Action: locktable.KeyPut, TTL: locktable.Forever},
		{Action: locktable.KeyRenew, Deadline: time.Hour, TTL: time.Millisecond, Value: []byte("v")},
		{Action: locktable.KeyDelete},
	} {
		u.Name, u.InUse, u.Token = "key", true, keyToken
		seeds = append(seeds, locktable.Encode(&locktable.UpdateKeys{
			Session: ref, Seq: uint64(10 + i),
			Keys: []locktable.KeyUpdate{u, {Name: "new", Action: locktable.KeyPut, TTL: time.Second}},
		}))
	}
	run := locktable.Options{
		Every: "1m", Period: locktable.Period{Start: 60_000, End: 120_000}, StartedAt: 60_000, UnixMilli: 60_000,
	}
	lateReport := run
	lateReport.Completed = 1
	for i, o := range []*locktable.Options{&run, &lateReport} {
		seeds = append(seeds, locktable.Encode(&locktable.Acquire{
			Options: o, Session: ref, Seq: uint64(15 + i),
			Names: []string{"scheduled"}, Mode: locktable.Exclusive,
		}))
	}
	id, report := session.ID{'L'}, locktable.Header{Options: largestReport()}
	return append(seeds,
		locktable.Encode(&locktable.SetPool{Name: "p", Config: locktable.PoolConfig{Items: []string{"a", "b"}}}),
		locktable.Encode(&locktable.Release{
			Header: report, Session: ref, Seq: 30, Name: "a", Token: 1,
		}),
		locktable.Encode(&locktable.ReleaseLease{
			Header: report, Name: "l", ID: id, Token: leaseToken, After: time.Hour,
		}),
		locktable.Encode(&locktable.Close{
			Options: &locktable.Options{Lost: true}, Session: ref,
		}),
		locktable.Encode(&locktable.UpdateKeys{
			Session: ref, Seq: 20, Guard: locktable.KeyGuard{Term: 1, Revision: 1},
			Keys: []locktable.KeyUpdate{{Name: "key", InUse: true, Token: keyToken, Action: locktable.KeyConfirm}},
		}),
		locktable.Encode(&locktable.Break{Name: "key", Token: keyToken, Grace: time.Second}),
		locktable.Encode(&locktable.RenewLease{Name: "l", ID: id, Token: leaseToken, TTL: time.Millisecond}),
		locktable.Encode(&locktable.ReleaseLease{Name: "l", ID: id, Token: leaseToken, After: time.Millisecond}))
}

// TestCommandSeedsSucceed checks that the seeds match the table, so that fuzzing starts from
// commands that have an effect.
func TestCommandSeedsSucceed(t *testing.T) {
	for i, data := range commandSeeds() {
		fx := newFuzzFixture(t)
		applied, err := fx.table.Apply(fx.index+1, 1, data)
		want := []locktable.Code{locktable.OK, locktable.Granted, locktable.Skipped}
		if err != nil || !slices.Contains(want, applied.Reply.Code) {
			t.Errorf("seed %d: got %v and error %v, want one of %v", i, applied.Reply.Code, err, want)
		}
	}
}

// FuzzLoad checks that loading arbitrary records with a matching hash never panics or exceeds the
// allocation bound.
func FuzzLoad(f *testing.F) {
	state := sampleState(f)
	join := func(r locktable.Record) ([]byte, uint8) {
		return append(bytes.Clone(r.Key), r.Value...), uint8(len(r.Key))
	}
	for i, r := range state.Records {
		first, firstKeyLen := join(r)
		second, secondKeyLen := join(state.Records[(i*7+3)%len(state.Records)])
		f.Add(state.Meta, first, firstKeyLen, second, secondKeyLen)
	}
	// This seed has a meta record with an unknown version.
	f.Add([]byte{48}, []byte("0"), uint8(1), []byte("0"), uint8(1))
	f.Fuzz(func(t *testing.T, meta, first []byte, firstKeyLen uint8, second []byte, secondKeyLen uint8) {
		var err error
		load := func() {
			var l *locktable.Loader
			if l, err = locktable.NewLoader(1, 1, meta); err != nil {
				return
			}
			hash, count := session.Digest(append([]byte{locktable.MetaKey}, meta...)), 0
			for _, r := range []locktable.Record{splitRecord(first, firstKeyLen), splitRecord(second, secondKeyLen)} {
				if err = l.Add(r); err != nil {
					return
				}
				hash = hash.Plus(session.Digest(append(append([]byte(nil), r.Key...), r.Value...)))
				count++
			}
			_, err = l.Done(hash, count)
		}
		checkAllocated(t, len(meta)+len(first)+len(second), allocatedBytes(load))
		if err != nil && !errors.Is(err, locktable.ErrCorrupt) && !errors.Is(err, locktable.ErrVersion) {
			t.Fatal(err)
		}
	})
}

// sampleState returns the records of a state that contains every kind of record.
func sampleState(t testing.TB) locktable.Changes {
	t.Helper()
	fx := newFixture(t)
	s, u := fx.open(), fx.open()
	fx.acquire(s, locktable.Exclusive, 0, "plain")
	fx.acquire(s, locktable.Shared, 0, "a", "b")
	fx.acquire(u, locktable.Exclusive, time.Minute, "a")
	fx.acquire(u, locktable.Exclusive, time.Millisecond, "plain")
	req := fx.request(s)
	fx.apply(&locktable.Acquire{
		Request:  req,
		Names:    []string{"l"},
		Mode:     locktable.Exclusive,
		LeaseID:  session.ID{1},
		LeaseTTL: time.Hour,
		Value:    []byte("v"),
	})
	for _, a := range []locktable.Acquire{
		{Names: []string{"slots"}, LeaseID: session.ID{1}, LeaseTTL: time.Hour},
		{Names: []string{"slots"}, Count: 3, LeaseID: session.ID{1}, LeaseTTL: time.Hour},
		{Names: []string{"slots", "more"}, Count: 2, LeaseID: session.ID{1}, LeaseTTL: time.Hour, Parent: 1},
		{Names: []string{"slots"}, Count: 9, Wait: time.Minute, Priority: 3},
	} {
		a.Request, a.Mode, a.Limit = fx.request(s), locktable.Slot, 9
		fx.apply(&a)
	}
	fx.apply(&locktable.Break{Name: "plain", Token: 1, By: "ops", Grace: time.Hour})
	operator := locktable.Header{For: &locktable.Account{Name: "ops"}}
	fx.apply(&locktable.Break{Header: operator, Name: "a", Token: 2, By: "ann", Grace: time.Hour})
	fx.apply(&locktable.SetSlots{Name: "slots", Limit: 8})
	for _, name := range []string{"minimum", "minimum", "retained", "revoked"} {
		req = fx.request(u)
		fx.apply(&locktable.Acquire{
			Request: req,
			Names:   []string{name},
			Mode:    locktable.Exclusive,
			Owner:   req.Seq,
			Wait:    time.Hour,
			MinHold: time.Hour,
		})
	}
	report := locktable.Header{Options: largestReport()}
	report.Options.Result.Message = "text"
	retained := fx.table.NewestHolder("retained")
	fx.apply(&locktable.Release{Header: report, Request: fx.request(u), Name: "retained", Token: retained})
	fx.run(u, "job", true, locktypes.Succeeded)
	fx.apply(&locktable.Break{Header: operator, Name: "revoked", Token: fx.table.NewestHolder("revoked"), Now: true})
	fx.apply(&locktable.UpdateKeys{Header: operator, Request: fx.request(u), Keys: []locktable.KeyUpdate{
		{Name: "key", Action: locktable.KeyPut, TTL: time.Hour, Value: []byte("v")},
		{Name: "unlimited key", Action: locktable.KeyPut, TTL: locktable.Forever},
	}})
	fx.apply(&locktable.Break{Header: operator, Name: "unlimited key", Token: fx.table.Counter(), Grace: time.Hour})
	job := &jobFixture{fixture: fx}
	failed := job.daily(0)
	failed.Names = []string{"scheduled"}
	job.send(failed, locktable.Granted).end(locktypes.Failed)
	job.send(failed, locktable.Queued)
	job.send(job.atLeast(true), locktable.Granted)
	fx.apply(&locktable.SetPool{Name: "pool", Config: locktable.PoolConfig{Count: 2}})
	inPool := func(mode locktable.Mode, o locktable.Options) uint64 {
		return fx.apply(&locktable.Acquire{
			Options: &o, Request: fx.request(s), Names: []string{"pool"}, Mode: mode, Wait: locktable.Forever,
		}).Reply.Token
	}
	inPool(locktable.Exclusive, locktable.Options{Any: true})
	inPool(locktable.Exclusive, locktable.Options{Member: inPool(locktable.Shared, locktable.Options{Join: true})})
	d := fx.open()
	req = fx.request(d)
	fx.apply(&locktable.Acquire{
		Request: req,
		Names:   []string{"delayed"},
		Mode:    locktable.Exclusive,
		Delay:   time.Minute,
	})
	fx.acquire(d, locktable.Exclusive, 0, "tombstone")
	fx.clock = time.Second
	liveness := locktable.Header{Options: &locktable.Options{Liveness: []byte{byte(locktypes.Disconnected)}}}
	fx.apply(&locktable.Expire{Header: liveness, Term: 1, Lives: []session.Ref{d}})
	return fx.table.All()
}

func splitRecord(b []byte, keyLen uint8) locktable.Record {
	n := min(len(b), int(keyLen))
	return locktable.Record{Key: b[:n], Value: b[n:]}
}
