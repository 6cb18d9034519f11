package raft

import (
	"cmp"
	"slices"
)

// HasQuorum reports whether the peers for which agrees returns true form a quorum. A quorum is a
// majority of Voters and, in a joint configuration, also a majority of Outgoing (thesis, section
// 4.3). A configuration without voters has no quorum.
func (c Config) HasQuorum(agrees func(PeerID) bool) bool {
	return hasMajority(c.Voters, agrees) && (len(c.Outgoing) == 0 || hasMajority(c.Outgoing, agrees))
}

func hasMajority(voters []Peer, agrees func(PeerID) bool) bool {
	n := 0
	for _, p := range voters {
		if agrees(p.ID) {
			n++
		}
	}
	return n > len(voters)/2
}

// quorumValue returns the highest value that majorities of both voter sets have reached.
func quorumValue[T cmp.Ordered](voters, outgoing []*progress, value func(*progress) T) T {
	v := majorityValue(voters, value)
	if len(outgoing) > 0 {
		v = min(v, majorityValue(outgoing, value))
	}
	return v
}

func majorityValue[T cmp.Ordered](voters []*progress, value func(*progress) T) T {
	var buf [MaxVoters]T
	values := buf[:0]
	for _, p := range voters {
		values = append(values, value(p))
	}
	slices.Sort(values)
	return values[(len(values)-1)/2]
}
