package lockd

import (
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/wal"
)

// TestAdviceForALostLog: whoever has lost his log begins anew, in the way that his cluster has for it.
func TestAdviceForALostLog(t *testing.T) {
	three := []Member{{Name: "n1", Raft: "h:1"}, {Name: "n2", Raft: "h:2"}, {Name: "n3", Raft: "h:3"}}
	restores := func(help string) bool { return strings.Contains(help, "lockd snapshot restore d --replace --name n2") }
	replaces := func(help string) bool {
		return strings.Contains(help, "Move d aside and start this node again") && !strings.Contains(help, "restore")
	}
	for name, c := range map[string]struct {
		config  Config
		others  bool
		right   func(string) bool
		besides string
	}{
		"alone":                     {Config{}, false, restores, ""},
		"found by gossip":           {Config{Join: []string{"h"}}, true, replaces, "same settings"},
		"joined by others":          {Config{}, true, replaces, "with --join"},
		"of a list, without gossip": {Config{InitialCluster: three}, true, replaces, "same settings"},
		"of a list, with gossip":    {Config{InitialCluster: three, Join: []string{"h"}}, true, replaces, "same settings"},
	} {
		c.config.Name, c.config.DataDir = "n2", "d"
		for _, err := range []error{wal.ErrRetired, wal.ErrNoLog, raft.ErrLogLost, raft.ErrInconsistent} {
			if help := advice(err, &c.config, c.others); !c.right(help) || !strings.Contains(help, c.besides) {
				t.Errorf("%s, %v: %s", name, err, help)
			}
		}
	}
}

// TestAdviceForTheDataDirectory names the next step for what a directory or its file system lacks.
func TestAdviceForTheDataDirectory(t *testing.T) {
	c := &Config{DataDir: "/data/n1"}
	for want, err := range map[string]error{
		"read-only":     &fs.PathError{Op: "mkdir", Path: "/data/n1", Err: syscall.EROFS},
		"chown":         &fs.PathError{Op: "mkdir", Path: "/data/n1", Err: syscall.EACCES},
		"Free some":     fmt.Errorf("checkpoint: %w", raft.ErrDiskFull),
		"LimitNOFILE=":  fmt.Errorf("open: %w", syscall.EMFILE),
		"ulimit -n":     fmt.Errorf("checkpoint: %w", raft.ErrShortage),
		"system's log,": syscall.EIO,
	} {
		if got := advice(err, c, false); !strings.Contains(got, want) {
			t.Errorf("%v: %q does not name %q", err, got, want)
		}
	}
	if got := advice(&fs.PathError{Op: "open", Path: "/etc/key.pem", Err: syscall.EACCES}, c, false); got != "" {
		t.Errorf("of another file: %q", got)
	}
}
