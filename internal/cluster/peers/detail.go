package peers

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// Detail is the application-specific part of a node's response to a probe of its Raft port.
type Detail struct {
	Name    string
	Client  string          // address of the client port
	Nonce   nodestore.Nonce // nonce from which the cluster ID is derived
	LowDisk bool            // the disk is nearly full
	Voters  []raft.PeerID   // empty until the cluster is created

	// Joins is false for an original member of an initial cluster list, and true for a node that
	// joins or discovers its cluster.
	Joins    bool
	NonVoter bool // the node stays a learner
	Restored bool // the node is about to create a cluster from a backup
}

const (
	detailVersion   = 1
	maxDetailString = 255
)

// flags returns the Boolean fields in the order of their bits.
func (d *Detail) flags() []*bool { return []*bool{&d.LowDisk, &d.Joins, &d.NonVoter, &d.Restored} }

var errMalformedDetail = errors.New("malformed node status detail")

// Encode returns the binary encoding of d. The result fits in tcp.MaxDetailBytes if the name and
// address are within their limits.
func (d *Detail) Encode() []byte {
	flags := byte(0)
	for bit, set := range d.flags() {
		if *set {
			flags |= 1 << bit
		}
	}
	b := append(make([]byte, 0, tcp.MaxDetailBytes), detailVersion, flags)
	b = appendShortString(b, d.Name)
	b = appendShortString(b, d.Client)
	b = append(b, d.Nonce[:]...)
	b = append(b, byte(len(d.Voters)))
	for _, v := range d.Voters {
		b = binary.LittleEndian.AppendUint64(b, uint64(v.Node))
		b = binary.LittleEndian.AppendUint64(b, v.Incarnation)
	}
	return b
}

func appendShortString(b []byte, s string) []byte {
	s = s[:min(len(s), maxDetailString)]
	return append(append(b, byte(len(s))), s...)
}

// DecodeDetail decodes the output of [Detail.Encode].
func DecodeDetail(b []byte) (d Detail, err error) {
	take := func(n int) []byte {
		if n > len(b) {
			err, b = errMalformedDetail, nil
			return make([]byte, n)
		}
		part := b[:n]
		b = b[n:]
		return part
	}
	if v := take(1)[0]; v != detailVersion {
		return Detail{}, fmt.Errorf("%w: unsupported version %d (expected %d)", errMalformedDetail, v, detailVersion)
	}
	flags := take(1)[0]
	for bit, set := range d.flags() {
		*set = flags&(1<<bit) != 0
	}
	d.Name = string(take(int(take(1)[0])))
	d.Client = string(take(int(take(1)[0])))
	copy(d.Nonce[:], take(len(d.Nonce)))
	for range take(1)[0] {
		if err != nil {
			break
		}
		id := raft.PeerID{Node: raft.NodeID(binary.LittleEndian.Uint64(take(8)))}
		id.Incarnation = binary.LittleEndian.Uint64(take(8))
		d.Voters = append(d.Voters, id)
	}
	if len(b) > 0 {
		err = errMalformedDetail
	}
	if err != nil {
		return Detail{}, err
	}
	return d, nil
}
