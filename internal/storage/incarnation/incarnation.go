package incarnation

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/session"
)

// Seed returns the value above which a cluster's fencing tokens start. It is derived from the wall
// clock unless the clock is implausible, and is never less than floor. See [locktable.TokenSeed]
// for why this is safe. If the stored tokens are far ahead of the clock, it is derived from them.
//
// lastWrite is the time at which the cluster's data was last written, and lastToken is the highest
// token in that data. floor is the highest token known to the operator, or 0.
func Seed(now, lastWrite time.Time, lastToken, floor uint64) (uint64, error) {
	seed, err := locktable.TokenSeed(now, CommitTime(), lastWrite, 0)
	if err == nil && seed < lastToken && floor == 0 {
		seed, err = seedAhead(now, lastWrite, lastToken)
	}
	switch {
	case err == nil && seed >= lastToken:
		return max(seed, floor), nil
	case floor == 0:
		return 0, fmt.Errorf("%w. Correct the clock, or set the token floor (--token-floor) "+
			"to the highest token that any resource has seen", err)
	case floor < lastToken:
		return 0, fmt.Errorf("token floor %d is too low: it must be at least %d, the highest stored token",
			floor, lastToken)
	}
	return floor, nil
}

// NewCommand returns the first command of a cluster that is being created. r is nil unless the
// cluster was restored or recovered. floor is the highest known token. It comes from the operator,
// or from state that a restore or an interrupted bootstrap has left.
//
// The token seed is chosen at startup rather than at restore time, because several restored
// directories may be started in a different order than they were restored.
func NewCommand(r *nodestore.RestoreInfo, floor uint64, now time.Time) (_ *locktable.Incarnate, err error) {
	cmd := &locktable.Incarnate{Exact: true}
	_, _ = rand.Read(cmd.Incarnation[:]) // never fails
	var lastWrite time.Time
	if r != nil {
		floor, lastWrite = max(floor, r.TokenSeed), r.SavedAt
		// Wait is the embargo, during which the new cluster grants no locks. Version 0.1.0 stored
		// the default as a negative value.
		cmd.Wait = r.Wait
		if cmd.Wait < 0 {
			cmd.Wait = session.MaxTTL
		}
	}
	cmd.Seed, err = Seed(now, lastWrite, 0, floor)
	return cmd, err
}

// creatorOffset splits a cluster's incarnation ID in two. The bytes before it are random, and the
// rest identify the node that created the incarnation.
const creatorOffset = 8

// SetCreator marks node as the creator of the cluster, by copying the node's own incarnation into
// the cluster's incarnation ID in cmd; see [CreatedBy]. The mark cannot be stored in the identity
// file, because older lockd versions reject an identity with unknown fields.
func SetCreator(cmd *locktable.Incarnate, node *nodestore.Identity) {
	binary.BigEndian.PutUint64(cmd.Incarnation[creatorOffset:], node.Incarnation)
}

// CreatedBy reports whether node created the current incarnation of t. It returns false if lockd
// 0.2.0 or earlier created it. After a restore by those releases, "lockd serve --no-wait" therefore
// has no effect, and only "lockd cluster end-wait" ends the embargo.
func CreatedBy(t *locktable.Table, node *nodestore.Identity) bool {
	current, _ := t.Incarnation()
	return binary.BigEndian.Uint64(current[creatorOffset:]) == node.Incarnation
}

// CommitTime returns the time of the commit from which this binary was built, or the zero time if
// the build information does not include it.
func CommitTime() (commitTime time.Time) {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return time.Time{}
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.time" {
			commitTime, _ = time.Parse(time.RFC3339, s.Value)
		}
	}
	return commitTime
}
