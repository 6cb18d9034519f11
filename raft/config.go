package raft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// Peer is a member of a Config.
type Peer struct {
	ID PeerID
	// Address is the address on which the peer's transport listens, at most MaxAddressBytes long.
	// It is opaque to the Core.
	Address string
}

// Config is the membership of a cluster. A configuration takes effect as soon as its entry is
// appended to the log, even before it is committed (Ongaro's thesis, section 4.1). If Outgoing is
// not empty, the configuration is joint, and every decision needs a majority of both Voters and
// Outgoing (section 4.3).
type Config struct {
	// Index is the index of the log entry that holds the configuration. It identifies the
	// configuration in compare-and-set changes and is not part of the encoding.
	Index    Index
	Voters   []Peer
	Outgoing []Peer
	Learners []Peer
}

// Size limits of a configuration.
const (
	MaxVoters       = 15
	MaxPeers        = 256
	MaxAddressBytes = 255

	configVersion = 1
)

// ErrBadConfig is wrapped by errors from Config.Validate and DecodeConfig.
var ErrBadConfig = errors.New("raft: bad configuration")

// Joint reports whether c is a joint configuration, in which decisions need two majorities.
func (c Config) Joint() bool { return len(c.Outgoing) > 0 }

// IsVoter reports whether id is in Voters or Outgoing.
func (c Config) IsVoter(id PeerID) bool { return hasPeer(c.Voters, id) || hasPeer(c.Outgoing, id) }

// Contains reports whether id is a voter or a learner.
func (c Config) Contains(id PeerID) bool { return c.IsVoter(id) || hasPeer(c.Learners, id) }

// Peers returns all peers, sorted by ID and without duplicates.
func (c Config) Peers() []Peer {
	all := slices.Concat(c.Voters, c.Outgoing, c.Learners)
	slices.SortStableFunc(all, func(a, b Peer) int { return a.ID.Compare(b.ID) })
	return slices.CompactFunc(all, func(a, b Peer) bool { return a.ID == b.ID })
}

// Validate returns an error if c has no voters, contains a peer without an ID, lists a node twice,
// lists a voter as a learner, or exceeds a size limit.
func (c Config) Validate() error {
	if len(c.Voters) == 0 {
		return fmt.Errorf("%w: no voters", ErrBadConfig)
	}
	if len(c.Voters) > MaxVoters || len(c.Outgoing) > MaxVoters {
		return fmt.Errorf("%w: more than %d voters", ErrBadConfig, MaxVoters)
	}
	if n := len(c.Peers()); n > MaxPeers {
		return fmt.Errorf("%w: %d peers exceed the maximum of %d", ErrBadConfig, n, MaxPeers)
	}
	for _, list := range [][]Peer{c.Voters, c.Outgoing, c.Learners} {
		for i, p := range list {
			if p.ID.Node == 0 {
				return fmt.Errorf("%w: peer has no ID", ErrBadConfig)
			}
			if len(p.Address) > MaxAddressBytes {
				return fmt.Errorf("%w: address of %v is longer than %d bytes", ErrBadConfig, p.ID, MaxAddressBytes)
			}
			if slices.ContainsFunc(list[:i], func(q Peer) bool { return q.ID.Node == p.ID.Node }) {
				return fmt.Errorf("%w: duplicate node %d", ErrBadConfig, p.ID.Node)
			}
		}
	}
	for _, p := range c.Learners {
		if hasPeer(c.Voters, p.ID) {
			return fmt.Errorf("%w: %v is both a voter and a learner", ErrBadConfig, p.ID)
		}
	}
	return nil
}

// AppendBinary appends the encoding of c to b. The encoding does not include c.Index.
func (c Config) AppendBinary(b []byte) []byte {
	b = append(b, configVersion)
	for _, list := range [][]Peer{c.Voters, c.Outgoing, c.Learners} {
		b = binary.AppendUvarint(b, uint64(len(list)))
		for _, p := range list {
			b = binary.LittleEndian.AppendUint64(b, uint64(p.ID.Node))
			b = binary.LittleEndian.AppendUint64(b, p.ID.Incarnation)
			b = append(b, byte(len(p.Address)))
			b = append(b, p.Address...)
		}
	}
	return b
}

// DecodeConfig decodes a configuration that was encoded by Config.AppendBinary and sets its Index
// to index. Errors wrap ErrBadConfig.
func DecodeConfig(index Index, b []byte) (Config, error) {
	c := Config{Index: index}
	if len(b) == 0 || b[0] != configVersion {
		return Config{}, fmt.Errorf("%w: missing or unsupported version, want %d", ErrBadConfig, configVersion)
	}
	b = b[1:]
	for _, list := range []*[]Peer{&c.Voters, &c.Outgoing, &c.Learners} {
		n, used := binary.Uvarint(b)
		if used <= 0 || n > MaxPeers {
			return Config{}, fmt.Errorf("%w: invalid peer count", ErrBadConfig)
		}
		b = b[used:]
		for range n {
			p, rest, ok := decodePeer(b)
			if !ok {
				return Config{}, fmt.Errorf("%w: truncated peer", ErrBadConfig)
			}
			*list, b = append(*list, p), rest
		}
	}
	if len(b) > 0 {
		return Config{}, fmt.Errorf("%w: %d trailing bytes", ErrBadConfig, len(b))
	}
	return c, c.Validate()
}

func decodePeer(b []byte) (p Peer, rest []byte, ok bool) {
	const headerSize = 8 + 8 + 1
	if len(b) < headerSize || len(b) < headerSize+int(b[headerSize-1]) {
		return Peer{}, nil, false
	}
	end := headerSize + int(b[headerSize-1])
	p.ID = PeerID{NodeID(binary.LittleEndian.Uint64(b)), binary.LittleEndian.Uint64(b[8:])}
	p.Address = string(b[headerSize:end])
	return p, b[end:], true
}

func hasPeer(list []Peer, id PeerID) bool {
	return slices.ContainsFunc(list, func(p Peer) bool { return p.ID == id })
}
