package peers

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// Detail is what a node tells whoever probes its Raft port, beyond what package tcp tells by itself.
type Detail struct {
	Name   string
	Client string          // address of its client port
	Nonce  nodestore.Nonce // of its cluster
	Low    bool            // its disk is nearly full
	Voters []raft.PeerID   // of its cluster; none before it is created

	// Releases up to 0.2.0 ignore the following fields and never set them.
	Joins    bool // the node is not an original member of an initial cluster list
	NonVoter bool // the node stays a learner
	Restored bool // the node is about to create a cluster from a backup
}

const (
	detailVersion    = 1
	detailAddressMax = 255
)

// flags returns the Boolean fields in the order of their bits.
func (d *Detail) flags() []*bool { return []*bool{&d.Low, &d.Joins, &d.NonVoter, &d.Restored} }

var errBadDetail = errors.New("bad detail of a node's status")

// Encode returns at most tcp.MaxDetailBytes, given names and addresses within their bounds.
func (d *Detail) Encode() []byte {
	flags := byte(0)
	for bit, set := range d.flags() {
		if *set {
			flags |= 1 << bit
		}
	}
	b := append(make([]byte, 0, tcp.MaxDetailBytes), detailVersion, flags)
	b = appendShort(b, d.Name)
	b = appendShort(b, d.Client)
	b = append(b, d.Nonce[:]...)
	b = append(b, byte(len(d.Voters)))
	for _, v := range d.Voters {
		b = binary.LittleEndian.AppendUint64(b, uint64(v.Node))
		b = binary.LittleEndian.AppendUint64(b, v.Incarnation)
	}
	return b
}

func appendShort(b []byte, s string) []byte {
	s = s[:min(len(s), detailAddressMax)]
	return append(append(b, byte(len(s))), s...)
}

// DecodeDetail reads what Encode has written.
func DecodeDetail(b []byte) (d Detail, err error) {
	take := func(n int) []byte {
		if n > len(b) {
			err, b = errBadDetail, nil
			return make([]byte, n)
		}
		part := b[:n]
		b = b[n:]
		return part
	}
	if v := take(1)[0]; v != detailVersion {
		return Detail{}, fmt.Errorf("%w: version %d, this build knows %d", errBadDetail, v, detailVersion)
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
		err = errBadDetail
	}
	if err != nil {
		return Detail{}, err
	}
	return d, nil
}
