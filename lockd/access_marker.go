package lockd

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/lockd/lockd/internal/storage/nodestore"
)

// rulesMarkerName is the name of the empty file in the data directory that records that the node
// runs with access rules.
const rulesMarkerName = nodestore.RulesMarkerFile

// checkRulesKept returns an error if a cluster node has lost its access rules since its last start.
// The node has the state already, and would serve it to any caller. A transitional TLS mode shows
// that the operator is removing the rules deliberately.
func (a *accessControl) checkRulesKept() error {
	c := a.config
	if c.Memory {
		return nil
	}
	marker := filepath.Join(c.DataDir, rulesMarkerName)
	_, err := os.Stat(marker)
	switch isMarked := err == nil; {
	case !isMarked && !errors.Is(err, fs.ErrNotExist):
		return err
	case !isMarked && c.AccessFile != "" && c.CheckNode != nil: // without CheckNode, the node is alone
		if err := os.WriteFile(marker, nil, 0o600); err != nil { // a full disk must not prevent the start
			a.log.Warn("cannot record that this node requires access rules", slog.Any("error", err))
		}
		return nil
	case !isMarked || c.AccessFile != "":
		return nil
	case c.TLSMode.isTransitional():
		a.log.Warn("the access rules were removed; every client of this node has all permissions")
		return os.Remove(marker)
	}
	return fmt.Errorf("this node had access rules, and would serve its data to any client without them: "+
		"set --access-file; to remove the rules, start once with --tls-mode prefer, or delete %s", marker)
}
