package session_test

import (
	"math/rand/v2"
	"testing"

	"github.com/lockd/lockd/session"
)

// TestDigestDetectsChanges checks that flipping any bit of a record, truncating it or extending it
// changes its digest.
func TestDigestDetectsChanges(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	seen := make(map[session.Hash]string)
	checkUnique := func(b []byte) {
		h := session.Digest(b)
		if other, ok := seen[h]; ok && other != string(b) {
			t.Fatalf("%x and %x have the same hash", other, b)
		}
		seen[h] = string(b)
	}
	for n := range 100 {
		b := make([]byte, n)
		checkUnique(b) // all-zero records of every length
		for i := range b {
			b[i] = byte(rng.Uint32())
		}
		for length := range n {
			checkUnique(b[:length])
		}
		for bit := range 8 * n {
			b[bit/8] ^= 1 << (bit % 8)
			checkUnique(b)
			b[bit/8] ^= 1 << (bit % 8)
		}
	}
}

// TestHashIsCommutativeAndReversible checks that record order does not matter, and that Minus
// undoes Plus.
func TestHashIsCommutativeAndReversible(t *testing.T) {
	rng := rand.New(rand.NewPCG(2, 2))
	var records [][]byte
	for i := range 200 {
		records = append(records, []byte{byte(i), byte(rng.Uint32())})
	}
	sum := func() (h session.Hash) {
		rng.Shuffle(len(records), func(i, j int) { records[i], records[j] = records[j], records[i] })
		for _, r := range records {
			h = h.Plus(session.Digest(r))
		}
		return h
	}
	want := sum()
	if got := sum(); got != want {
		t.Fatalf("hash after shuffling = %s, want %s", got, want)
	}
	got := want
	for _, r := range records {
		got = got.Minus(session.Digest(r))
	}
	if got != (session.Hash{}) {
		t.Fatalf("hash after removing all records = %s, want zero", got)
	}
}
