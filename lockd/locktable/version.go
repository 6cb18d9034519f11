package locktable

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/lockd/lockd/session"
)

// The cluster version is part of the replicated state. It says how the nodes apply entries, so that they agree while some of them run an
// older build. A change of what an entry does gets a new version, and is asked for with [Table.Version]; the old behaviour stays beside it.
// The version is not one of each command, as a leader could then write what others cannot apply.
const (
	VersionFirst    = 1 // of every state that begins, and of those that were written before there were cluster versions
	VersionSteering = 3 // adds what is in steer.go
	VersionAccounts = 4 // adds what is in account.go
	VersionMinHold  = 5 // adds minimum hold times, records of revoked holds, unique lease IDs and EndEmbargo
	VersionMax      = 5 // the newest that this build applies
)

// ErrVersion is wrapped by the error for a cluster version above [VersionMax].
var ErrVersion = errors.New("a newer build of lockd is needed")

// Upgrade raises the cluster version. The leader proposes it once every member of the cluster can apply that version. It is ignored if
// Term is not the term of its entry; a version that the cluster has reached changes nothing.
type Upgrade struct {
	Header
	Term    uint64
	Version uint64
}

const kindUpgrade kind = 13

func (*Upgrade) kind() kind             { return kindUpgrade }
func (c *Upgrade) apply(t *Table) Reply { return t.upgrade(c) }

func (c *Upgrade) appendTo(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, c.Term), c.Version)
}

func (c *Upgrade) read(r *reader) { c.Term, c.Version = r.Uint64(), r.Uint64() }

// Version returns the cluster version.
func (t *Table) Version() uint64 { return t.version }

func (t *Table) upgrade(c *Upgrade) Reply {
	if t.unsettled() {
		return Reply{Code: Ignored} // some waiters were refused for what is about to be removed
	}
	t.version = max(t.version, c.Version)
	return Reply{Code: OK}
}

func checkVersion(v uint64) error {
	if v > VersionMax {
		return fmt.Errorf("the cluster has version %d, this build applies versions up to %d: %w", v, VersionMax, ErrVersion)
	}
	return nil
}

// Versions of the meta record. The second one tells the cluster version; the first one is written as long as that is [VersionFirst], so
// that the builds which know no other can open the state again.
const (
	metaFirst    = 1
	metaVersions = 2
)

func (t *Table) appendMeta(b []byte) []byte {
	if t.version == VersionFirst {
		b = append(b, metaFirst)
	} else {
		b = binary.AppendUvarint(append(b, metaVersions), t.version)
	}
	b = session.AppendDuration(b, t.clock)
	b = binary.AppendUvarint(b, t.counter)
	b = append(b, t.incarnation[:]...)
	b = session.AppendDuration(b, t.embargo)
	b = append(b, t.forgot.How)
	b = binary.AppendUvarint(b, t.forgot.Index)
	return session.AppendDuration(b, t.forgot.Clock)
}

func (t *Table) readMeta(meta []byte) error {
	c := session.NewCursor(meta)
	switch v := c.Byte(); v {
	case metaFirst:
	case metaVersions:
		t.version = c.Uint64()
		if err := checkVersion(t.version); err != nil {
			return err // a later version may have put more behind it
		}
	default:
		return fmt.Errorf("%w: the record of the cluster has version %d", ErrVersion, v)
	}
	t.clock, t.counter = c.Duration(), c.Uint64()
	c.Fixed(t.incarnation[:])
	t.embargo = c.Duration()
	t.forgot = session.End{How: uint8(readHow(&c)), Index: c.Uint64(), Clock: c.Duration()}
	if err := c.Close(); err != nil {
		return fmt.Errorf("%w: meta: %w", ErrDamaged, err)
	}
	return nil
}
