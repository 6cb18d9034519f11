package lockd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/replication/budget"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/storage/recovery"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/wal"
)

// Errors of a node.
var (
	// ErrOtherNode is wrapped by the error of a start with the data directory of another node or another cluster.
	ErrOtherNode = nodestore.ErrOtherNode
	// ErrDataDirInUse is wrapped by the error of a start with the data directory of a process that runs.
	ErrDataDirInUse = nodestore.ErrDataDirInUse
	// ErrWiped is wrapped by the error of a node that would create a cluster of its own at an
	// address where another cluster expects a member.
	ErrWiped = bootstrap.ErrWiped
	// ErrDiskFull is wrapped by the reason for which a node refuses what grows its state.
	ErrDiskFull = budget.ErrDiskFull
	// ErrClone is wrapped by the error of a node that was started with a copy of the data directory of another one that runs.
	ErrClone = errors.New("another process runs with a copy of this data directory")
)

// explain adds to an error that has ended the node what helps.
func (n *node) explain(err error) error {
	if help := advice(err, n.config, n.hasOthers()); help != "" {
		return fmt.Errorf("%w\n%s", err, help)
	}
	return err
}

// hasOthers reports whether there are other nodes in the cluster, as far as this one knows.
func (n *node) hasOthers() bool {
	return n.config.several() || n.state != nil && len(n.state.Mark().Config.Peers()) > 1
}

func advice(err error, c *Config, others bool) string {
	switch {
	case errors.Is(err, ErrClone):
		return "Give each node a directory of its own; never copy one. Move this one away if the other process is the right one."
	case errors.Is(err, wal.ErrNoLog):
		return "If its disk is only not mounted, mount it. Otherwise this node must not vote again: " + anew(c, others)
	case errors.Is(err, wal.ErrRetired), errors.Is(err, raft.ErrLogLost), errors.Is(err, raft.ErrInconsistent):
		return "This node has lost what it had acknowledged, and must not vote again: " + anew(c, others)
	case errors.Is(err, ErrWiped):
		return "If the previous data directory still exists, start the node with it. Otherwise add --join " +
			"with the address of any member, and the node replaces its predecessor."
	case errors.Is(err, locktable.ErrCommand), errors.Is(err, locktable.ErrVersion), errors.Is(err, wal.ErrVersion), errors.Is(err, checkpoint.ErrVersion):
		return "A later version of lockd wrote this, which knows more than this one. Nothing is lost: start the node with that version or a newer one."
	case errors.Is(err, syscall.EROFS):
		return fmt.Sprintf("The file system of %s is read-only: mount it for writing. If it was writable before, the system's log tells why it no longer is.", c.DataDir)
	case errors.Is(err, fs.ErrPermission) && c.DataDir != "" && strings.Contains(err.Error(), c.DataDir):
		return fmt.Sprintf("The user of lockd (uid %d, gid %d) must be able to write to %s: \"chown\" it, or choose another --data-dir.",
			os.Getuid(), os.Getgid(), c.DataDir)
	case errors.Is(err, raft.ErrDiskFull):
		return fmt.Sprintf("Free some space on the file system of %s, or make it larger, and start the node again. Nothing is lost.", c.DataDir)
	case errors.Is(err, raft.ErrShortage), errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		return "Raise the limit of open files: LimitNOFILE= of the unit, or ulimit -n."
	case errors.Is(err, syscall.EIO):
		return "The disk does not store what is written to it: look at the system's log, and move the node to a disk that works."
	case errors.Is(err, checkpoint.ErrInUse), errors.Is(err, wal.ErrInUse):
		return "Stop the other process, or give this node a directory of its own."
	}
	return ""
}

// anew returns the advice for a node that has lost its log.
func anew(c *Config, others bool) string {
	if others {
		return replacement(c)
	}
	return fmt.Sprintf("restore its last checkpoint, which may lack the most recent changes: "+
		`"lockd snapshot restore %s --replace --name %s --cluster-name %s --data-dir %[1]s", and start the node again.`,
		recovery.Quote(c.DataDir), recovery.Quote(c.Name), recovery.Quote(c.ClusterName))
}

// replacement returns the instructions for replacing this node while the cluster serves.
func replacement(c *Config) string {
	text := fmt.Sprintf("replace it while a majority of the cluster is running. Move %s aside and start this node again",
		c.DataDir)
	if !c.several() {
		return text + ", with --join and the address of any member."
	}
	return text + " with the same settings."
}
