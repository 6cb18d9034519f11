package membership

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/memberlist"
)

// A ClusterID identifies a cluster. It is zero for a node that does not belong to a cluster yet.
type ClusterID [16]byte

// String returns the ID in hexadecimal.
func (c ClusterID) String() string { return hex.EncodeToString(c[:]) }

// A Peer identifies one incarnation of a node. The incarnation is generated randomly when the
// node's data directory is created.
type Peer struct {
	Node, Incarnation uint64
}

// name returns the name by which memberlist identifies the peer. It is not Meta.Name, because two
// nodes that are misconfigured with the same name must both be visible, and because a wiped node
// must count as a new peer.
func (p Peer) name() string { return fmt.Sprintf("%016x%016x", p.Node, p.Incarnation) }

// Meta is the metadata that a node publishes via gossip.
type Meta struct {
	Peer    Peer
	Cluster ClusterID
	Name    string // human-readable node name
	Raft    string // host:port of the Raft port
	Client  string // host:port of the client port
	Zone    string // location of the node; informational
	Build   string // lockd version; informational

	// FormatMin and FormatMax are the inclusive range of log command versions that the build can
	// apply.
	FormatMin, FormatMax uint16

	NonVoter bool // the node is configured to stay a learner
	Joining  bool // the node requests admission to the cluster
	LowDisk  bool // the node's disk is nearly full
	// Expect is the number of nodes that this node waits for before a cluster is created, or 0 if
	// it does not take part in an automatic bootstrap.
	Expect uint8

	// Primary identifies the encryption key, and Keys identifies all decryption keys. Both are set
	// by this package and are empty if gossip is unencrypted.
	Primary KeyID
	Keys    []KeyID
}

// These limits ensure that an encoded Meta fits in memberlist's node metadata.
const (
	maxMetaName    = 63
	maxMetaAddress = 80
	maxMetaText    = 31
	maxKeys        = 4

	metaVersion = 1
	// maxMetaSize is the maximum size of an encoded Meta in bytes.
	maxMetaSize = 2 + 16 + 16 + 5 + maxMetaName + 2*maxMetaAddress + 2*maxMetaText + 4 + 1 + 1 + 8*maxKeys
)

// This is a compile-time check of the size limit. memberlist panics if the metadata exceeds it.
const _ = uint(memberlist.MetaMaxSize - maxMetaSize)

const (
	flagNonVoter = 1 << iota
	flagJoining
	flagLowDisk
)

var errMalformedMeta = errors.New("malformed gossip metadata")

// validate returns an error if a field of m exceeds its size limit.
func (m *Meta) validate() error {
	for _, f := range []struct {
		name, value string
		limit       int
	}{
		{"name", m.Name, maxMetaName},
		{"Raft address", m.Raft, maxMetaAddress},
		{"client address", m.Client, maxMetaAddress},
		{"zone", m.Zone, maxMetaText},
		{"build", m.Build, maxMetaText},
	} {
		if len(f.value) > f.limit {
			return fmt.Errorf("%s %q is %d bytes long; the maximum is %d", f.name, f.value, len(f.value), f.limit)
		}
	}
	if len(m.Keys) > maxKeys {
		return fmt.Errorf("too many gossip keys: %d (the maximum is %d)", len(m.Keys), maxKeys)
	}
	return nil
}

// encode returns the binary encoding of m, which must be valid.
func (m *Meta) encode() []byte {
	var flags byte
	for _, f := range []struct {
		set bool
		bit byte
	}{{m.NonVoter, flagNonVoter}, {m.Joining, flagJoining}, {m.LowDisk, flagLowDisk}} {
		if f.set {
			flags |= f.bit
		}
	}
	b := append(make([]byte, 0, maxMetaSize), metaVersion, flags)
	b = binary.LittleEndian.AppendUint64(b, m.Peer.Node)
	b = binary.LittleEndian.AppendUint64(b, m.Peer.Incarnation)
	b = append(b, m.Cluster[:]...)
	for _, s := range []string{m.Name, m.Raft, m.Client, m.Zone, m.Build} {
		b = append(append(b, byte(len(s))), s...)
	}
	b = binary.LittleEndian.AppendUint16(b, m.FormatMin)
	b = binary.LittleEndian.AppendUint16(b, m.FormatMax)
	b = append(b, m.Expect, byte(len(m.Keys)))
	if len(m.Keys) > 0 { // the primary key comes first
		b = append(b, m.Primary[:]...)
	}
	for _, k := range m.Keys {
		if k != m.Primary {
			b = append(b, k[:]...)
		}
	}
	return b
}

// decodeMeta decodes the output of encode. It ignores trailing bytes, which later versions may add.
func decodeMeta(b []byte) (m Meta, err error) {
	take := func(n int) []byte {
		if n > len(b) {
			err, b = errMalformedMeta, nil
			return make([]byte, n)
		}
		part := b[:n]
		b = b[n:]
		return part
	}
	if v := take(1)[0]; v == 0 {
		return Meta{}, fmt.Errorf("%w: version 0", errMalformedMeta)
	}
	flags := take(1)[0]
	m.NonVoter = flags&flagNonVoter != 0
	m.Joining = flags&flagJoining != 0
	m.LowDisk = flags&flagLowDisk != 0
	m.Peer.Node = binary.LittleEndian.Uint64(take(8))
	m.Peer.Incarnation = binary.LittleEndian.Uint64(take(8))
	copy(m.Cluster[:], take(len(m.Cluster)))
	for _, s := range []*string{&m.Name, &m.Raft, &m.Client, &m.Zone, &m.Build} {
		*s = string(take(int(take(1)[0])))
	}
	m.FormatMin = binary.LittleEndian.Uint16(take(2))
	m.FormatMax = binary.LittleEndian.Uint16(take(2))
	m.Expect = take(1)[0]
	keys := int(take(1)[0])
	if err == nil && keys > maxKeys {
		err = fmt.Errorf("%w: %d keys", errMalformedMeta, keys)
	}
	for i := 0; i < keys && err == nil; i++ {
		k := KeyID(take(len(KeyID{})))
		if i == 0 {
			m.Primary = k
		}
		if !slices.Contains(m.Keys, k) {
			m.Keys = append(m.Keys, k)
		}
	}
	if err == nil {
		err = m.validate()
	}
	if err != nil {
		return Meta{}, err
	}
	return m, nil
}
