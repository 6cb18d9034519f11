package raft

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"
)

// Options configures a Core. For every field except ID, the zero value selects the default.
type Options struct {
	// ID identifies this node. It must not be zero.
	ID PeerID
	// Heartbeat is the interval between a leader's heartbeats. A follower that receives nothing for
	// four intervals suspects that the leader has failed. The default is 60 ms.
	Heartbeat time.Duration
	// ElectionTimeout is how long a follower waits for its leader if it has no other evidence of a
	// failure, and how long a leader waits for a quorum. Followers randomize it to between one and
	// two times this value. It must be at least five times Heartbeat. The default is 1 s.
	ElectionTimeout time.Duration
	// IgnoreHints disables early elections, so that only ElectionTimeout detects a failed leader.
	// This slows down failover. It is meant for hosts that often pause for more than seven
	// heartbeat intervals, where a leader change would cost more than waiting for the leader to
	// resume.
	IgnoreHints bool
	// DiskStall is how long a leader may be stalled before it yields to a quorum of other voters
	// with working disks. A disk works if a write, including its wait for earlier ones, takes less
	// than this time. The default is twice ElectionTimeout.
	DiskStall time.Duration
	// MaxAppendBytes limits the total size of the entries in one Append. A larger entry is sent on
	// its own. The default is 512 KiB.
	MaxAppendBytes int
	// MaxInflight and MaxInflightBytes limit the number and total size of the unacknowledged
	// Appends to one peer. The defaults are 128 and 8 MiB.
	MaxInflight      int
	MaxInflightBytes int
	// MaxUncommittedBytes limits the total size of a leader's uncommitted proposals. The default is
	// 64 MiB.
	MaxUncommittedBytes int
	// CacheBytes is the size of the in-memory cache of recent entries. The default is 16 MiB.
	CacheBytes int
	// Seed seeds the randomized timeouts. Each node in a cluster should use a different seed.
	Seed uint64
	// FirstRound is the starting value for the numbers of campaigns, heartbeat rounds and read
	// requests. It must be far from the values of the node's earlier runs, or a delayed reply from
	// before a restart could be mistaken for a current one. If it is zero, Start picks a random
	// value.
	FirstRound uint64
	// CacheEntries limits the number of entries in the cache, in addition to CacheBytes. By
	// default, there is no limit.
	CacheEntries int
}

// Failure detection parameters; see Failover in the package documentation. They are tuned together,
// so that the next heartbeat of a live leader arrives before a false hint starts an election, and
// so that the followers of a failed leader campaign one at a time. Names that end in Heartbeats are
// in heartbeat intervals, and names that end in Timeouts are in election timeouts.
const (
	// maxMissedHeartbeats is the time without contact after which a follower suspects the leader.
	maxMissedHeartbeats = 4
	// disconnectGraceHeartbeats is the delay before campaigning after a lost connection.
	disconnectGraceHeartbeats = 1.5
	// peerDownGraceHeartbeats is the delay before campaigning after a lost connection that cannot
	// be reopened. It lets the other voters detect the failure too.
	peerDownGraceHeartbeats = 0.25
	// missedGraceHeartbeats is the delay before campaigning after missed heartbeats, in case the
	// leader has only paused.
	missedGraceHeartbeats = 3
	// A leader whose heartbeats have been regular is called stable. For a stable leader, these
	// values replace maxMissedHeartbeats and missedGraceHeartbeats. The shorter delay is still long
	// enough for all other voters to notice the missed heartbeats.
	stableMissedHeartbeats = 3
	stableGraceHeartbeats  = 1.25
	// stableAfterTimeouts is the time after which a new leader is considered stable.
	stableAfterTimeouts = 0.5
	// staggerHeartbeats is the delay between the campaigns of two followers that suspect the leader
	// at the same time. It is long enough for the first follower to complete its PreVote and its
	// election.
	staggerHeartbeats = 0.75
	// A node acts on at most maxHintsPerWindow hints within hintWindowTimeouts. After that, it
	// relies on ElectionTimeout.
	maxHintsPerWindow  = 3
	hintWindowTimeouts = 10
	// After a leader resumes from a pause, followers remember the length of the pause for
	// pauseMemoryTimeouts. During that period, they tolerate pauses of pauseFactor times that
	// length.
	pauseFactor         = 3
	pauseMemoryTimeouts = 60

	// maxExtensionTimeouts is the longest write for which an election is extended in full.
	maxExtensionTimeouts = 3
	// deferCampaignTimeouts is the time without a leader after which a stalled node may campaign.
	deferCampaignTimeouts = 6
)

func (o Options) withDefaults() (Options, error) {
	o.Heartbeat = cmp.Or(o.Heartbeat, 60*time.Millisecond)
	o.ElectionTimeout = cmp.Or(o.ElectionTimeout, time.Second)
	o.DiskStall = cmp.Or(o.DiskStall, 2*o.ElectionTimeout)
	o.MaxAppendBytes = cmp.Or(o.MaxAppendBytes, 512<<10)
	o.MaxInflight = cmp.Or(o.MaxInflight, 128)
	o.MaxInflightBytes = cmp.Or(o.MaxInflightBytes, 8<<20)
	o.MaxUncommittedBytes = cmp.Or(o.MaxUncommittedBytes, 64<<20)
	o.CacheBytes = cmp.Or(o.CacheBytes, 16<<20)
	o.CacheEntries = cmp.Or(o.CacheEntries, math.MaxInt)
	if o.ID.Node == 0 {
		return o, errors.New("raft: Options.ID is zero")
	}
	if o.Heartbeat < 0 || o.ElectionTimeout < 5*o.Heartbeat {
		return o, fmt.Errorf("raft: ElectionTimeout %v is less than five times Heartbeat %v",
			o.ElectionTimeout, o.Heartbeat)
	}
	if min(o.MaxAppendBytes, o.MaxInflight, o.MaxInflightBytes, o.MaxUncommittedBytes, o.CacheBytes,
		o.CacheEntries) < 0 {
		return o, errors.New("raft: limits in Options must not be negative")
	}
	return o, nil
}

func (o Options) heartbeatTimeout() time.Duration { return maxMissedHeartbeats * o.Heartbeat }

// surveyInterval returns the time between the surveys of a stalled leader. A survey that takes
// less time counts as fast.
func (o Options) surveyInterval() time.Duration { return o.ElectionTimeout / 4 }

// maxHealthyWrite returns the time within which a voter with a healthy disk responds to a survey.
func (o Options) maxHealthyWrite() time.Duration { return o.ElectionTimeout / 10 }

// maxWriteWait returns the longest time until a write to a working disk is durable. The write may
// have to wait for the one in progress.
func (o Options) maxWriteWait() time.Duration { return 2 * o.DiskStall }

// heartbeats returns the duration of n heartbeat intervals.
func (o Options) heartbeats(n float64) time.Duration { return time.Duration(n * float64(o.Heartbeat)) }

// disconnectGrace returns the delay before campaigning after a lost connection. It also serves as
// the threshold for a late heartbeat and as the retry interval for forwarded reads.
func (o Options) disconnectGrace() time.Duration { return o.heartbeats(disconnectGraceHeartbeats) }

// staggerDelay returns the extra delay before a follower campaigns; see follower.rank.
func (o Options) staggerDelay(rank int) time.Duration {
	return o.heartbeats(float64(rank) * staggerHeartbeats)
}
