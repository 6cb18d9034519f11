package locktable

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// Cluster versions. The cluster version is part of the replicated state and selects the rules by
// which nodes apply entries, so that they agree even while some of them run an older build.
//
// Any change to the effect of an entry requires a new version. The code must check a predicate in
// version.go and keep the old behavior for older versions. The version belongs to the state and not
// to individual commands, because a leader could otherwise propose commands that other nodes cannot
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
	// VersionPinnedFailure keeps an exclusive hold with unfinished work as the previous hold of its
	// locks until another exclusive hold ends.
	VersionPinnedFailure = 8
	// VersionJobs adds ForgetJob, the options RetryFailed, ExpectEvery and NotStarted, and the
	// details of jobs. It lets keys be jobs, and never evicts a failing job.
	VersionJobs = 8
	// VersionServices lets a session have any number of holds and waiters on one lock, and the
	// requests for a semaphore have different limits. It rejects a request for more slots than
	// SetSlots allows, and reports a wait that the embargo has outlasted as Embargo.
	VersionServices = 9
	// VersionPeriods adds the options StartedAt, Every, Attempts and Completed, stores the periods of
	// jobs, and raises the limit on jobs. Other work under a job's lock is no longer a run.
	VersionPeriods = 9
	// VersionPools adds SetPool, and the options Any, Join and Member.
	VersionPools = 9
	// MinVersion is the oldest cluster version at which a node serves clients. The rules of the
	// versions before it remain so that stored logs replay with their original results.
	MinVersion = 8
	// MaxVersion is the newest cluster version that this build supports.
	MaxVersion = 9
)

// The following predicates name the rules that depend on the cluster version, oldest first.

// skipsObsoleteRecords reports whether an obsolete record counts as removed, instead of blocking
// other requests until its removal.
func (t *Table) skipsObsoleteRecords() bool { return t.version == VersionFirst }

// scansFreedLocksTogether reports whether the scans of all freed locks start at the same queue
// position.
func (t *Table) scansFreedLocksTogether() bool { return t.version == VersionFirst }

// defersWholeQueue reports whether deferred grants always start at the first waiter of a lock.
func (t *Table) defersWholeQueue() bool { return t.version == VersionFirst }

// hasFingerprints reports whether fingerprints detect the reuse of a sequence number.
func (t *Table) hasFingerprints() bool { return t.version > VersionFirst }

// limitsSteps reports whether an entry's budget limits steps and reserves records for freed locks.
func (t *Table) limitsSteps() bool { return t.version > VersionFirst }

// removesEmptyLocksEarly reports whether an empty freed lock is removed before processFreed runs.
func (t *Table) removesEmptyLocksEarly() bool { return t.version > VersionFirst }

// recordsLeaseAcquirer reports whether a lease records the session that acquired it, and counts
// toward that session and its account.
func (t *Table) recordsLeaseAcquirer() bool { return t.version > VersionFirst }

// floorFollowsOldestHolder reports whether each grant sets the lock's floor to the token of its
// oldest holder.
func (t *Table) floorFollowsOldestHolder() bool { return t.version > VersionFirst }

// cancelChecksName reports whether Cancel is invalid if its target does not include the named lock.
func (t *Table) cancelChecksName() bool { return t.version > VersionFirst }

// rejectsZeroSessionID reports whether Open is invalid with a session ID of all zeros.
func rejectsZeroSessionID(version uint64) bool { return version > VersionFirst }

// rejectsLeaseIDWithoutTTL reports whether Acquire is invalid with a lease ID but no lease TTL.
func rejectsLeaseIDWithoutTTL(version uint64) bool { return version > VersionFirst }

// numbersSlots reports whether the grant of a semaphore assigns slot numbers.
func (t *Table) numbersSlots() bool { return t.version >= VersionBreak }

// boundsDeadlockSearch reports whether deadlock detection uses cycleSearch and counts its steps.
func (t *Table) boundsDeadlockSearch() bool { return t.version >= VersionMinHold }

// breakKeepsAccountAndReason reports whether a break mark records the operator's account, and keeps
// the reason of that operator's earlier break.
func (t *Table) breakKeepsAccountAndReason() bool { return t.version >= VersionMinHold }

// recordsRevocations reports whether the table stores a revocation when a break ends a session
// hold.
func (t *Table) recordsRevocations() bool { return t.version >= VersionMinHold }

// floorCoversAllLocks reports whether a grant reports the highest floor among all of its locks.
func (t *Table) floorCoversAllLocks() bool { return t.version >= VersionMinHold }

// rejectsDuplicateLeaseIDs reports whether the leases of a lock must have different IDs.
func (t *Table) rejectsDuplicateLeaseIDs() bool { return t.version >= VersionMinHold }

// cancelCountsSteps reports whether Cancel counts its search of the session's holds as steps.
func (t *Table) cancelCountsSteps() bool { return t.version >= VersionMinHold }

// renewalUpdatesTTL reports whether a renewal sets the lease's TTL to its remaining time.
func (t *Table) renewalUpdatesTTL() bool { return t.version >= VersionMinHold }

// takeoverKeepsSlots reports whether a lease keeps its slot numbers when it is taken over.
func (t *Table) takeoverKeepsSlots() bool { return t.version >= VersionMinHold }

// reentryExtendsDelay reports whether a re-entry can extend the lock-delay of its hold.
func (t *Table) reentryExtendsDelay() bool { return t.version >= VersionKeyGuard }

// restoredKeysAllowOnlyDelete reports whether a key from before a restore or recovery rejects every
// change except its deletion.
func (t *Table) restoredKeysAllowOnlyDelete() bool { return t.version >= VersionKeyGuard }

// renewalSetsKeyRevision reports whether the renewal of a key gives it a new revision.
func (t *Table) renewalSetsKeyRevision() bool { return t.version >= VersionKeyGuard }

// embargoRejectsRenewals reports whether leases cannot be renewed during an embargo.
func (t *Table) embargoRejectsRenewals() bool { return t.version >= VersionKeyGuard }

// recordsOutcomes reports whether the table stores the results of holds and reports them in grants.
func (t *Table) recordsOutcomes() bool { return t.version >= VersionOptions }

// undoneGrantKeepsPreviousHold reports whether an undone grant leaves its locks' previous hold
// unchanged.
func (t *Table) undoneGrantKeepsPreviousHold() bool { return t.version >= VersionOptions }

// pinsFailures reports whether an exclusive hold with unfinished work stays the previous hold until
// another exclusive hold ends.
func (t *Table) pinsFailures() bool { return t.version >= VersionPinnedFailure }

// recordsJobDetails reports whether the job table records intervals and the details of runs.
func (t *Table) recordsJobDetails() bool { return t.version >= VersionJobs }

// evictsOldestJob reports whether a job table that exceeds MaxJobs evicts its oldest job, even if
// that job is failing.
func (t *Table) evictsOldestJob() bool { return t.version < VersionJobs }

// limitsRecordsPerName reports whether MaxRecordsPerName applies.
func (t *Table) limitsRecordsPerName() bool { return t.version < VersionServices }

// allowsOwnLimits reports whether the requests for a semaphore can have different limits.
func (t *Table) allowsOwnLimits() bool { return t.version >= VersionServices }

// rejectsCountAboveSize reports whether a request for more slots than SetSlots has set is rejected.
func (t *Table) rejectsCountAboveSize() bool { return t.version >= VersionServices }

// reportsEmbargoToWaiters reports whether a wait that times out because of the embargo has the
// outcome Embargo.
func (t *Table) reportsEmbargoToWaiters() bool { return t.version >= VersionServices }

// findsHoldsByToken reports whether Cancel and deadlock detection use holdIndex.ofSessions, instead
// of searching the newest holds of the session.
func (t *Table) findsHoldsByToken() bool { return t.version >= VersionServices }

// storesPeriods reports whether runs have claims, and the table has ledgers.
func (t *Table) storesPeriods() bool { return t.version >= VersionPeriods }

// maxDeclaredJobs returns the limit on the jobs with a schedule or an interval.
func (t *Table) maxDeclaredJobs() int {
	if t.storesPeriods() {
		return locktypes.MaxJobs
	}
	return MaxJobs
}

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

// RaiseToMinVersion applies an [Upgrade] to [MinVersion] as part of the last entry. It is valid
// only for the initial state of a cluster, which no other node computes from a log.
func (t *Table) RaiseToMinVersion() { t.upgrade(&Upgrade{Version: MinVersion}) }

func (t *Table) upgrade(c *Upgrade) Reply {
	if t.hasObsoleteRecordsV1() {
		// Version 1 may have skipped waiters because of obsolete records. Ignore the upgrade until
		// those records have been removed.
		return Reply{Code: Ignored}
	}
	if !t.storesPeriods() && c.Version >= VersionPeriods {
		t.issuer.lastUnclaimedToken = t.issuer.lastToken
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

// Versions of the meta record. metaWithVersion adds the cluster version. metaOriginal is the format
// of [VersionFirst].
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
	return t.issuer.appendTo(b, t.storesPeriods())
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
	t.clock = c.Duration()
	t.issuer.read(&c, t.storesPeriods())
	if err := c.Close(); err != nil {
		return fmt.Errorf("%w: meta: %w", ErrCorrupt, err)
	}
	return nil
}
