package nodestore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// formerMembersFile stores FormerMembers. It is separate from the identity file, because older
// lockd versions reject an identity with unknown fields.
const formerMembersFile = "former-members.json"

// FormerMembers lists the nodes of the cluster that a restored or recovered node has replaced, and
// that have not joined the new cluster yet.
type FormerMembers struct {
	Addresses []string  `json:"addresses"` // Raft addresses
	Until     time.Time `json:"until"`     // when the node stops contacting them
}

// LoadFormerMembers implements Store.
func (d *Dir) LoadFormerMembers() (f FormerMembers, err error) {
	path := filepath.Join(d.Path, formerMembersFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return f, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &f)
	}
	if err != nil {
		return FormerMembers{}, fmt.Errorf("read %s: %w", path, err)
	}
	return f, nil
}

// SaveFormerMembers implements Store.
func (d *Dir) SaveFormerMembers(f FormerMembers) error {
	if len(f.Addresses) > 0 {
		return d.writeJSON(formerMembersFile, f)
	}
	if err := d.dir.Remove(formerMembersFile); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// WasMemberOf implements Store. Any subdirectory whose name starts with ArchivePrefix counts,
// unless it contains a node of another cluster. It can be empty, because the operator may have
// emptied a disk that replaces a lost one.
func (d *Dir) WasMemberOf(clusterName string) bool {
	entries, _ := os.ReadDir(d.Path) // OpenDir has listed the directory
	for _, e := range entries {
		if !e.IsDir() || !strings.HasPrefix(e.Name(), ArchivePrefix) {
			continue
		}
		id, err := ReadIdentity(filepath.Join(d.Path, e.Name()))
		if err != nil || !id.Exists() || id.ClusterName == clusterName {
			return true
		}
	}
	return false
}
