package nodestore

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

// Store keeps what a node must not lose: on a disk, or in memory. It has one owner at a time.
type Store interface {
	// Load returns the identity of the node; the zero one if there is none yet.
	Load() (Identity, error)
	// Save makes an identity durable.
	Save(id Identity) error
	// OpenCheckpoint opens the checkpoint, which the caller closes. For a node that has no cluster yet it creates an empty one, in place of what an
	// unfinished bootstrap has left.
	OpenCheckpoint(id Identity, log *slog.Logger) (checkpoint.Store, error)
	// OpenLog opens the log of a bootstrapped node, and creates an empty one for any other, in place of what there may be.
	OpenLog(id Identity) (raft.Storage, error)
	Close() error
}

// IdentityFormat is the version of the identity and of the layout of a Store. Log and checkpoint have their own.
const IdentityFormat = 1

// Member is one node of a cluster whose nodes are listed.
type Member struct {
	Name string
	Raft string // host:port at which the others reach its Raft port
}

// Identity is who a node is, and to which cluster it belongs.
type Identity struct {
	Format       int         `json:"format"`
	ClusterName  string      `json:"cluster_name"`
	Name         string      `json:"name"`
	Members      []Member    `json:"members"`     // sorted; empty for a single node and if Joins is set
	ID           raft.NodeID `json:"id"`          // follows from the names
	Incarnation  uint64      `json:"incarnation"` // random, new with each Store: a node that loses its data is another peer
	Nonce        Nonce       `json:"nonce"`       // tells clusters of the same list apart
	Bootstrapped bool        `json:"founded"`     // there is a log, and the node may have voted
	Restored     *Restored   `json:"restored,omitempty"`

	// The following fields describe a node that is not an original member of a list.
	Joins     bool      `json:"joins,omitempty"`     // it discovers its cluster, or has done so
	ClusterID ClusterID `json:"cluster_id,omitzero"` // of its cluster, once it has one
	Prepared  *Plan     `json:"promise,omitempty"`   // the bootstrap that it takes part in, until it has a cluster
	Admitted  bool      `json:"admitted,omitempty"`  // a configuration has named it: it does not ask to join again
}

// ClusterID names a cluster that does not follow from a list; zero for no cluster.
type ClusterID [16]byte

// MarshalText implements encoding.TextMarshaler.
func (c ClusterID) MarshalText() ([]byte, error) { return Nonce(c).MarshalText() }

// UnmarshalText implements encoding.TextUnmarshaler.
func (c *ClusterID) UnmarshalText(text []byte) error { return (*Nonce)(c).UnmarshalText(text) }

// IsZero reports whether there is no cluster.
func (c ClusterID) IsZero() bool { return c == ClusterID{} }

func (c ClusterID) String() string { return hex.EncodeToString(c[:]) }

// Restored is what a node that was restored from a snapshot creates its cluster with.
type Restored struct {
	Index raft.Index    `json:"index"` // of the snapshot
	Saved time.Time     `json:"saved"`
	Seed  uint64        `json:"seed"`
	Wait  time.Duration `json:"wait"` // before anything is granted; negative: session.TTLMax
}

// Nonce distinguishes clusters that have the same name and list. It is zero in clusters that
// releases up to 0.2.0 created from a list.
type Nonce [16]byte

// MarshalText implements encoding.TextMarshaler.
func (n Nonce) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, n[:]), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (n *Nonce) UnmarshalText(text []byte) error {
	b, err := hex.DecodeString(string(text))
	if err == nil && len(b) != len(n) {
		err = fmt.Errorf("%d bytes, not %d", len(b), len(n))
	}
	copy(n[:], b)
	return err
}

// discovers reports whether the node has yet to find its cluster, and so has no state.
func (id Identity) discovers() bool { return id.Joins && !id.Bootstrapped && id.Restored == nil }

// Exists reports whether there is an identity at all.
func (id *Identity) Exists() bool { return id.Format != 0 }

// Peer returns by what the node is known to the others.
func (id *Identity) Peer() raft.PeerID { return raft.PeerID{Node: id.ID, Incarnation: id.Incarnation} }

// Cluster returns the id of the cluster: of its name, its list, and the nonce. A node that has not found its cluster has an
// id of its own, so that no node takes it for a member of another one.
func (id *Identity) Cluster() [16]byte {
	if !id.ClusterID.IsZero() {
		return id.ClusterID
	}
	return ClusterIDOf(id.ClusterName, id.Members, id.Nonce)
}

// First returns the member that creates the cluster.
func (id *Identity) First() Member { return id.Members[0] }

// Alone reports whether this node creates a cluster in which it is the only member.
func (id *Identity) Alone() bool {
	if id.Joins {
		return id.Restored != nil
	}
	return len(id.Members) < 2
}

// Bootstraps reports whether this node is the one that creates its cluster.
func (id *Identity) Bootstraps() bool {
	return id.Alone() || !id.Joins && id.First().Name == id.Name ||
		id.Prepared != nil && id.Prepared.Coordinator == id.Peer()
}

// NodeIDOf names a node of a cluster; it is the same at every start, and not zero.
func NodeIDOf(cluster, node string) raft.NodeID {
	sum := sha256.Sum256(fmt.Appendf(nil, "lockd node %q %q", cluster, node))
	return raft.NodeID(binary.LittleEndian.Uint64(sum[:]) | 1)
}

// ClusterIDOf names a cluster by its list.
func ClusterIDOf(name string, members []Member, n Nonce) (id [16]byte) {
	b := fmt.Appendf(nil, "lockd cluster %q %x\n", name, n[:])
	for _, m := range members {
		b = fmt.Appendf(b, "%q %q\n", m.Name, m.Raft)
	}
	sum := sha256.Sum256(b)
	copy(id[:], sum[:])
	return id
}

// Wanted is who a node is to be, as it is configured.
type Wanted struct {
	ClusterName, Name string
	Members           []Member // sorted; empty for a node without a list
	Joins             bool     // with an empty directory it looks for a cluster, instead of being one
}

// NewIdentity returns the identity of a new node. The first listed node generates the nonce, and
// the other listed nodes adopt it.
func NewIdentity(w Wanted) Identity {
	id := Identity{
		Format: IdentityFormat, ClusterName: w.ClusterName, Name: w.Name, Members: slices.Clone(w.Members),
		ID: NodeIDOf(w.ClusterName, w.Name), Incarnation: random64(),
	}
	if len(id.Members) == 0 || id.First().Name == id.Name {
		_, _ = rand.Read(id.Nonce[:]) // never fails
	}
	if w.Joins {
		id.Joins, id.ID = true, raft.NodeID(random64()|1)
	}
	return id
}

// Recovered returns that of the first node of a new cluster, which begins with what the node of an old one had.
func Recovered(was Identity, r Restored) Identity {
	id := Identity{
		Format: IdentityFormat, ClusterName: was.ClusterName, Name: was.Name, Joins: true,
		ID: raft.NodeID(random64() | 1), Incarnation: random64(), Restored: &r,
	}
	_, _ = rand.Read(id.ClusterID[:]) // never fails
	return id
}

func random64() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:])
}
