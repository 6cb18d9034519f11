package locktable

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/lockd/lockd/session"
)

// Cluster versions. The cluster version is part of the replicated state and selects the rules by
// which nodes apply entries, so that they agree even while some of them run an older build.
//
// Any change to the effect of an entry requires a new version. The code must check [Table.Version]
// and keep the old behavior for older versions. The version belongs to the state and not to
// individual commands, because a leader could otherwise propose commands that other nodes cannot
// apply.
const (
	// VersionFirst is the version of a new table, and of state that was written before cluster
	// versions existed.
	VersionFirst = 1
	// VersionBreak adds Break, EndBroken, Nominate, Ready, SetSlots, slot numbers, and the
	// Priority, Count and Parent fields of Acquire.
	VersionBreak = 3
	// VersionAccounts adds accounts and quotas.
	VersionAccounts = 4
	// VersionMinHold adds minimum hold times, records of revoked holds, unique lease IDs,
	// EndEmbargo and BreakMark.Account.
	VersionMinHold = 5
	// VersionKeys adds UpdateKeys, leases with a TTL below one second, and delayed releases of
	// leases.
	VersionKeys = 6
	// VersionKeyGuard adds UpdateKeys.Guard and RaiseTokens, and restricts the renewal of restored
	// keys and leases. It also applies the lock-delay of a re-entry.
	VersionKeyGuard = 7
	// VersionOptions adds Options, and with them the outcomes of holds.
	VersionOptions = 7
	// VersionWantsCommit does not change the table. It guarantees that every member accepts
	// raft.HeartbeatReply.WantsCommit.
	VersionWantsCommit = 7
	// VersionPinnedFailure keeps an exclusive hold with unfinished work as the previous hold of its
	// locks until another exclusive hold ends.
	VersionPinnedFailure = 8
	// VersionJobs adds ForgetJob, the options RetryFailed, ExpectEvery and NotStarted, and the
	// details of jobs. It lets keys be jobs, and never evicts a failing job.
	VersionJobs = 8
	// MaxVersion is the newest cluster version that this build supports.
	MaxVersion = 8
)

// ErrVersion is wrapped by the error for a cluster version above [MaxVersion].
var ErrVersion = errors.New("a newer build of lockd is required")

// Upgrade raises the cluster version. The leader proposes it once every member supports that
// version. It has no effect if the cluster has already reached the version, and it is ignored if
// Term is not the term of its entry.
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
	if t.hasObsoleteRecordsV1() {
		// Version 1 may have skipped waiters because of obsolete records. Ignore the upgrade until
		// those records have been removed.
		return Reply{Code: Ignored}
	}
	t.version = max(t.version, c.Version)
	return Reply{Code: OK}
}

func checkVersion(v uint64) error {
	if v > MaxVersion {
		return fmt.Errorf("cluster version %d exceeds the maximum supported version %d: %w", v, MaxVersion, ErrVersion)
	}
	return nil
}

// Versions of the meta record. metaWithVersion adds the cluster version. metaOriginal is written as
// long as the cluster version is [VersionFirst], so that builds without cluster versions can still
// load the state.
const (
	metaOriginal    = 1
	metaWithVersion = 2
)

func (t *Table) appendMeta(b []byte) []byte {
	if t.version == VersionFirst {
		b = append(b, metaOriginal)
	} else {
		b = binary.AppendUvarint(append(b, metaWithVersion), t.version)
	}
	b = session.AppendDuration(b, t.clock)
	b = binary.AppendUvarint(b, t.lastToken)
	b = append(b, t.incarnation[:]...)
	b = session.AppendDuration(b, t.embargoEnd)
	b = append(b, t.incarnationEnd.How)
	b = binary.AppendUvarint(b, t.incarnationEnd.Index)
	return session.AppendDuration(b, t.incarnationEnd.Clock)
}

func (t *Table) readMeta(meta []byte) error {
	c := session.NewCursor(meta)
	switch v := c.Byte(); v {
	case metaOriginal:
	case metaWithVersion:
		t.version = c.Uint64()
		if err := checkVersion(t.version); err != nil {
			return err // Stop here, because a later version may have added fields.
		}
	default:
		return fmt.Errorf("%w: unknown meta record version %d", ErrVersion, v)
	}
	t.clock, t.lastToken = c.Duration(), c.Uint64()
	c.Fixed(t.incarnation[:])
	t.embargoEnd = c.Duration()
	t.incarnationEnd = session.End{How: uint8(readEndReason(&c)), Index: c.Uint64(), Clock: c.Duration()}
	if err := c.Close(); err != nil {
		return fmt.Errorf("%w: meta: %w", ErrCorrupt, err)
	}
	return nil
}
