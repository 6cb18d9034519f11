package incarnation

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// Seed returns above what the tokens of a cluster begin: by the wall clock, if nothing contradicts it, and never below the floor, the
// highest token of which an operator knows. Written is when anything of the cluster was last written, newest the newest token in it.
// Why that is enough, locktable.TokenSeed tells.
func Seed(wall, written time.Time, newest, floor uint64) (uint64, error) {
	seed, err := locktable.TokenSeed(wall, BuiltAt(), written, newest)
	switch {
	case err == nil:
		return max(seed, floor), nil
	case floor == 0:
		return 0, fmt.Errorf("%w. Set the clock, or say by a token floor (--token-floor) which is the highest token that any resource has seen", err)
	case floor < newest:
		return 0, fmt.Errorf("the token floor %d is below the newest token here, %d: give at least that one", floor, newest)
	}
	return floor, nil
}

// Begin returns the first entry of a cluster that is created now; r is nil for one that is new. Floor is the highest token that is known: to an
// operator, or from the state that there is, of what was restored or of a bootstrap that did not end, after which nothing was granted.
//
// The seed is taken now and not when the snapshot was restored: of two directories that were made ready, the later one may be started first.
func Begin(r *nodestore.Restored, floor uint64, wall time.Time) (_ *locktable.Incarnate, err error) {
	first := &locktable.Incarnate{Exact: true}
	_, _ = rand.Read(first.Incarnation[:]) // never fails
	var written time.Time
	if r != nil {
		floor, written = max(floor, r.Seed), r.Saved
		if first.Wait = r.Wait; first.Wait < 0 { // as 041f25d wrote it
			first.Wait = session.TTLMax
		}
	}
	first.Seed, err = Seed(wall, written, 0, floor)
	return first, err
}

// creatorAt is the offset in an incarnation of the bytes that identify the node that created it.
// The bytes before it are random.
const creatorAt = 8

// SetCreator records in the first entry of a cluster which node creates it. The node's identity
// cannot store that, because older releases reject an identity with unknown fields.
func SetCreator(first *locktable.Incarnate, node *nodestore.Identity) {
	binary.BigEndian.PutUint64(first.Incarnation[creatorAt:], node.Incarnation)
}

// CreatedBy reports whether node created the current incarnation of t. It returns false if release
// 0.2.0 or earlier created it.
func CreatedBy(t *locktable.Table, node *nodestore.Identity) bool {
	current, _ := t.Incarnation()
	return binary.BigEndian.Uint64(current[creatorAt:]) == node.Incarnation
}

// BuiltAt returns when this program's source was committed; zero if it does not say.
func BuiltAt() (built time.Time) {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return time.Time{}
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.time" {
			built, _ = time.Parse(time.RFC3339, s.Value)
		}
	}
	return built
}
