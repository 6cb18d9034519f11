package bootstrap

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/lockd/lockd/internal/platform/textfile"
	"github.com/lockd/lockd/raft"
)

// PermitLifetime is how long a permit is valid. Rebuilt hosts with a copy of an unused permit
// cannot be distinguished from new ones, so the limit covers only the deployment itself.
const PermitLifetime = time.Hour

// A permit is the contents of a bootstrap file. It has the effect of Options.Expect, but only for
// the first data directory that is started with it.
type permit struct {
	Nodes   int         `json:"nodes"`
	Expires time.Time   `json:"expires"`
	UsedBy  raft.PeerID `json:"used_by,omitzero"`
}

// NewPermit returns a bootstrap file for one of the given number of nodes.
func NewPermit(nodes int, now time.Time) []byte {
	return permit{Nodes: nodes, Expires: now.Add(PermitLifetime).UTC().Truncate(time.Second)}.encode()
}

func (p permit) encode() []byte {
	b, _ := json.Marshal(p) // never fails
	return append(b, '\n')
}

// claimPermit durably marks the bootstrap file at path as used by self, and returns the number of
// nodes in it. The error explains why the node may not take part in creating a cluster.
func claimPermit(path string, self raft.PeerID) (nodes int, err error) {
	b, err := textfile.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, fmt.Errorf("%s does not exist", path)
	}
	if err != nil {
		return 0, err
	}
	var p permit
	switch err := json.Unmarshal(b, &p); {
	case err != nil || p.Nodes < 1 || p.Nodes > raft.MaxVoters:
		return 0, fmt.Errorf(`%s was not written by "lockd setup"`, path)
	case !p.UsedBy.IsZero() && p.UsedBy != self:
		return 0, fmt.Errorf("%s was used with an earlier data directory", path)
	case time.Now().After(p.Expires):
		return 0, fmt.Errorf("%s expired at %s", path, p.Expires.Format(time.RFC3339))
	case p.UsedBy == self:
		return p.Nodes, nil
	}
	// Write in place, because the node may not change the file's directory. A partial write leaves
	// an invalid file, which permits nothing.
	p.UsedBy = self
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_TRUNC, 0)
	if err == nil {
		_, err = f.Write(p.encode())
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if err != nil {
		return 0, fmt.Errorf("the bootstrap file cannot be marked as used: %w", err)
	}
	return p.Nodes, nil
}

// limitCreation sets b.Expect from the bootstrap file, or clears it and records the reason if this
// node may create a cluster only on an operator's request. It uses up the file even if the node has
// a cluster.
func (b *bootstrap) limitCreation() {
	if b.Expect > 0 || b.PermitFile != "" {
		b.Record = nil
	}
	if b.PermitFile != "" {
		var nodes int
		nodes, b.whyNoCreation = claimPermit(b.PermitFile, b.identity.Peer())
		b.Expect = cmp.Or(b.Expect, nodes)
	}
	if !b.identity.Bootstrapped && b.nodeStore.WasMemberOf(b.identity.ClusterName) {
		b.Expect, b.Record = 0, nil
		b.whyNoCreation = errors.New("this data directory was emptied, so it may have belonged to a cluster")
	}
}

// errNoCluster returns the reason for waiting of a node that creates a cluster only on request.
func (b *bootstrap) errNoCluster() error { return noClusterError(b.whyNoCreation) }

func noClusterError(whyNoCreation error) error {
	found := "no cluster was found"
	if whyNoCreation != nil {
		found += fmt.Sprintf(", and %v", whyNoCreation)
	}
	return errors.New(found + `: start a node of the existing cluster, restore a backup, or run "lockd cluster init" ` +
		"on one node to create a new one that knows no earlier locks")
}
