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

// Store holds a node's identity, checkpoint and Raft log, on disk or in memory. Only one node may
// use a Store at a time.
type Store interface {
	identityStore
	pastStore
	logStore
	// OpenCheckpoint opens the checkpoint. The caller must close it. If the node is still
	// discovering its cluster, OpenCheckpoint discards any state from an interrupted bootstrap and
	// returns an empty checkpoint.
	OpenCheckpoint(id Identity, log *slog.Logger) (checkpoint.Store, error)
	Close() error
}

type logStore interface {
	// OpenLog opens the Raft log. If the node has not been bootstrapped, OpenLog discards any
	// existing log and creates an empty one.
	OpenLog(id Identity) (raft.Storage, error)
	// SyncTime returns the time that the disk takes for a small write to the log, judging by the
	// latest write and the one in progress.
	SyncTime() time.Duration
}

type identityStore interface {
	// Load returns the node's identity, or the zero Identity if none has been saved.
	Load() (Identity, error)
	// Save durably stores id.
	Save(id Identity) error
}

// pastStore holds what a node knows about earlier clusters.
type pastStore interface {
	// LoadFormerMembers returns the saved former members, or the zero value if there are none.
	LoadFormerMembers() (FormerMembers, error)
	// SaveFormerMembers durably stores f.
	SaveFormerMembers(f FormerMembers) error
	// WasMemberOf reports whether the store was emptied, and may have belonged to a cluster with
	// the given name.
	WasMemberOf(clusterName string) bool
}

// IdentityFormat is the format version of the identity and of the data directory layout. The log
// and the checkpoint are versioned separately.
const IdentityFormat = 1

// Member is an entry in the initial member list of a cluster.
type Member struct {
	Name string
	Raft string // host:port of the node's Raft port, as seen by its peers
}

// Identity identifies a node and the cluster that it belongs to. It is stored as JSON.
type Identity struct {
	Format      int    `json:"format"`
	ClusterName string `json:"cluster_name"`
	Name        string `json:"name"`
	// Members is the sorted initial member list. It is empty for a single node or if Joins is set.
	Members []Member `json:"members"`
	// ID is derived from ClusterName and Name, or is random for a node that was created to join a
	// cluster.
	ID raft.NodeID `json:"id"`
	// Incarnation is generated randomly for each Store, so that a node that loses its data becomes
	// a different Raft peer.
	Incarnation uint64 `json:"incarnation"`
	// Nonce distinguishes clusters with the same name and member list.
	Nonce Nonce `json:"nonce"`
	// Bootstrapped reports whether the node has a log and may have voted.
	Bootstrapped bool `json:"founded"`
	// Restored is set by a restore or recovery, and cleared once the node has created its cluster.
	Restored *RestoreInfo `json:"restored,omitempty"`
	// Retired, if not empty, is the reason why the node must never vote again. Older lockd versions
	// reject the field, so they do not start the node either.
	Retired string `json:"retired,omitempty"`

	// The following fields apply to nodes that are not in the initial member list.
	// Joins reports whether the node finds its cluster by discovery.
	Joins bool `json:"joins,omitempty"`
	// ClusterID is the ID of the node's cluster, or zero until it has one.
	ClusterID ClusterID `json:"cluster_id,omitzero"`
	// PreparedPlan is the bootstrap plan that the node has agreed to. It is cleared once the node
	// has a cluster.
	PreparedPlan *Plan `json:"promise,omitempty"`
	// Admitted reports whether the node has appeared in a Raft configuration. If so, it never
	// requests to join again.
	Admitted bool `json:"admitted,omitempty"`
}

// ClusterID identifies a cluster whose ID is not derived from a member list. The zero value means
// no cluster.
type ClusterID [16]byte

// MarshalText implements encoding.TextMarshaler.
func (c ClusterID) MarshalText() ([]byte, error) { return Nonce(c).MarshalText() }

// UnmarshalText implements encoding.TextUnmarshaler.
func (c *ClusterID) UnmarshalText(text []byte) error { return (*Nonce)(c).UnmarshalText(text) }

// IsZero reports whether c is the zero value.
func (c ClusterID) IsZero() bool { return c == ClusterID{} }

func (c ClusterID) String() string { return hex.EncodeToString(c[:]) }

// RestoreInfo contains the parameters with which a restored or recovered node creates its cluster.
type RestoreInfo struct {
	Index     raft.Index `json:"index"` // last log index in the snapshot
	SavedAt   time.Time  `json:"saved"` // time of the last write to the old cluster's data
	TokenSeed uint64     `json:"seed"`  // new fencing tokens start above this value
	// Wait is the embargo: the period after startup during which no locks are granted. A negative
	// value means session.MaxTTL.
	Wait time.Duration `json:"wait"`
}

// Nonce distinguishes clusters that have the same name and member list. It is zero in clusters that
// lockd 0.2.0 or earlier created from a member list.
type Nonce [16]byte

// MarshalText implements encoding.TextMarshaler.
func (n Nonce) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, n[:]), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (n *Nonce) UnmarshalText(text []byte) error {
	b, err := hex.DecodeString(string(text))
	if err == nil && len(b) != len(n) {
		err = fmt.Errorf("invalid length: %d bytes, expected %d", len(b), len(n))
	}
	copy(n[:], b)
	return err
}

// isDiscovering reports whether the node has yet to find its cluster, and therefore has no state.
func (id Identity) isDiscovering() bool { return id.Joins && !id.Bootstrapped && id.Restored == nil }

// Exists reports whether id is a saved identity rather than the zero value.
func (id *Identity) Exists() bool { return id.Format != 0 }

// Peer returns the node's Raft peer ID.
func (id *Identity) Peer() raft.PeerID { return raft.PeerID{Node: id.ID, Incarnation: id.Incarnation} }

// Cluster returns the cluster ID. Unless the ClusterID field is set, the ID is derived from the
// cluster name, the member list and the nonce. The nonce is random, so a node that has not found
// its cluster yet has a unique ID and cannot be mistaken for a member of another cluster.
func (id *Identity) Cluster() [16]byte {
	if !id.ClusterID.IsZero() {
		return id.ClusterID
	}
	return DeriveClusterID(id.ClusterName, id.Members, id.Nonce)
}

// FirstMember returns the first listed member, which creates the cluster. The member list must not
// be empty.
func (id *Identity) FirstMember() Member { return id.Members[0] }

// BootstrapsAlone reports whether this node creates a cluster in which it is the only member.
func (id *Identity) BootstrapsAlone() bool {
	if id.Joins {
		return id.Restored != nil
	}
	return len(id.Members) < 2
}

// Bootstraps reports whether this node creates its cluster.
func (id *Identity) Bootstraps() bool {
	return id.BootstrapsAlone() || (!id.Joins && id.FirstMember().Name == id.Name) ||
		(id.PreparedPlan != nil && id.PreparedPlan.Coordinator == id.Peer())
}

// DeriveNodeID returns a stable, nonzero node ID for the given cluster name and node name.
func DeriveNodeID(cluster, node string) raft.NodeID {
	sum := sha256.Sum256(fmt.Appendf(nil, "lockd node %q %q", cluster, node))
	return raft.NodeID(binary.LittleEndian.Uint64(sum[:]) | 1)
}

// DeriveClusterID returns the cluster ID for the given cluster name, member list and nonce.
func DeriveClusterID(name string, members []Member, n Nonce) (id [16]byte) {
	b := fmt.Appendf(nil, "lockd cluster %q %x\n", name, n[:])
	for _, m := range members {
		b = fmt.Appendf(b, "%q %q\n", m.Name, m.Raft)
	}
	sum := sha256.Sum256(b)
	copy(id[:], sum[:])
	return id
}

// IdentityConfig contains the settings that determine a node's identity.
type IdentityConfig struct {
	ClusterName, Name string
	Members           []Member // sorted; empty if there is no initial member list
	Joins             bool     // a new node joins a cluster instead of creating one
}

// HasPeers reports whether the settings imply that the cluster has or will have other nodes.
func (c IdentityConfig) HasPeers() bool { return c.Joins || len(c.Members) > 1 }

// NewIdentity returns the identity of a new node. The first listed node generates the nonce, and
// the other listed nodes adopt it.
func NewIdentity(cfg IdentityConfig) Identity {
	id := Identity{
		Format: IdentityFormat, ClusterName: cfg.ClusterName, Name: cfg.Name, Members: slices.Clone(cfg.Members),
		ID: DeriveNodeID(cfg.ClusterName, cfg.Name), Incarnation: random64(),
	}
	if len(id.Members) == 0 || id.FirstMember().Name == id.Name {
		_, _ = rand.Read(id.Nonce[:]) // never fails
	}
	if cfg.Joins {
		id.Joins, id.ID = true, raft.NodeID(random64()|1)
	}
	return id
}

// NewRecoveredIdentity returns the identity for the first node of a cluster that is recovered from
// the data of node old.
func NewRecoveredIdentity(old Identity, r RestoreInfo) Identity {
	id := Identity{
		Format: IdentityFormat, ClusterName: old.ClusterName, Name: old.Name, Joins: true,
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
