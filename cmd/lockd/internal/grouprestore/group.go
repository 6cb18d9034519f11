package grouprestore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/platform/fsync"
	"github.com/lockd/lockd/internal/platform/owner"
	"github.com/lockd/lockd/internal/storage/nodestore"
)

const (
	pollInterval = 250 * time.Millisecond

	// A node acknowledges requestFile by copying it to its own reply file. Each request ends in a
	// random value, so a reply from an abandoned attempt does not count.
	requestFile = "request"
	replySuffix = ".reply"
	doneFile    = "done"

	requestStop  = "stop "
	requestEmpty = "empty "
)

// A Group is one node's view of a restore.
type Group struct {
	Dir     string   // shared by all nodes; its last element identifies the restore
	Nodes   []string // the names of all nodes, in the same order on each
	Name    string   // this node
	DataDir string
	Logf    func(format string, args ...any)
}

// Run blocks until the restore is done. On the first node, it calls restore unless an earlier run
// has completed. That function must call emptyOthers after it has verified the snapshot and before
// it changes the data directory.
func (g *Group) Run(ctx context.Context, restore func(emptyOthers func() error) error) error {
	if !slices.Contains(g.Nodes, g.Name) {
		return fmt.Errorf("node %q is not in the group %q", g.Name, g.Nodes)
	}
	// The prefix lets a node start with this file in an otherwise empty directory.
	local := filepath.Join(g.DataDir, nodestore.ArchivePrefix+filepath.Base(g.Dir)+"."+doneFile)
	shared := filepath.Join(g.Dir, doneFile)
	done, err := anyExists(local, shared)
	switch {
	case err != nil:
	case done:
		g.Logf("%s has already been done or superseded, so nothing is restored", filepath.Base(g.Dir))
	case g.Name == g.Nodes[0]:
		err = g.lead(ctx, restore)
	default:
		err = g.follow(ctx)
	}
	if err != nil {
		return err
	}
	defer owner.InheritAll(g.DataDir, filepath.Base(local))
	return errors.Join(create(shared), create(local))
}

func (g *Group) lead(ctx context.Context, restore func(emptyOthers func() error) error) error {
	// The empty request replaces an earlier request, and marks Dir for supersedeOthers.
	if err := write(filepath.Join(g.Dir, requestFile), ""); err != nil {
		return err
	}
	if err := restore(func() error { return g.emptyOthers(ctx) }); err != nil {
		return err
	}
	return g.supersedeOthers()
}

// supersedeOthers marks the abandoned restores next to Dir as done. A rollback of the nodes'
// configuration could otherwise resume one of them, which would replace the restored cluster.
func (g *Group) supersedeOthers() error {
	parent := filepath.Dir(filepath.Clean(g.Dir))
	entries, err := os.ReadDir(parent)
	for _, e := range entries {
		// Files and unreadable directories, such as lost+found, are not restores.
		if isRestore, _ := anyExists(filepath.Join(parent, e.Name(), requestFile)); isRestore {
			err = errors.Join(err, create(filepath.Join(parent, e.Name(), doneFile)))
		}
	}
	return err
}

func (g *Group) emptyOthers(ctx context.Context) error {
	if err := g.request(ctx, requestStop, "the snapshot is valid; waiting for %s to be restarted"); err != nil {
		return err
	}
	return g.request(ctx, requestEmpty, "waiting for the data of %s to be moved aside")
}

// request blocks until all other nodes have acknowledged a request.
func (g *Group) request(ctx context.Context, kind, waitFormat string) error {
	request := kind + rand.Text()
	if err := write(filepath.Join(g.Dir, requestFile), request); err != nil {
		return err
	}
	var logged []string
	return poll(ctx, func() (bool, error) {
		var missing []string
		for _, name := range g.Nodes[1:] {
			reply, err := read(filepath.Join(g.Dir, name+replySuffix))
			if err != nil {
				return false, err
			}
			if reply != request {
				missing = append(missing, name)
			}
		}
		if len(missing) > 0 && !slices.Equal(missing, logged) {
			g.Logf(waitFormat, strings.Join(missing, ", "))
			logged = missing
		}
		return len(missing) == 0, nil
	})
}

// follow handles the requests of the first node until the restore is done.
func (g *Group) follow(ctx context.Context) (err error) {
	dir, err := nodestore.OpenDir(g.DataDir) // fails if the node is running
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	g.Logf("waiting for %s to restore the snapshot", g.Nodes[0])
	// A request to empty the directory may be left from an abandoned attempt, and the node may have
	// joined a cluster since. Obeying it is still safe, because an empty node only joins a cluster.
	var acknowledged string
	return poll(ctx, func() (bool, error) {
		if done, err := anyExists(filepath.Join(g.Dir, doneFile)); done || err != nil {
			return done, err
		}
		request, err := read(filepath.Join(g.Dir, requestFile))
		if err != nil || request == acknowledged {
			return false, err
		}
		if strings.HasPrefix(request, requestEmpty) {
			archive, _, err := dir.Archive("restore")
			if err != nil {
				return false, err
			}
			g.Logf("the old files are kept in %s", archive)
		}
		acknowledged = request
		return false, write(filepath.Join(g.Dir, g.Name+replySuffix), request)
	})
}

func poll(ctx context.Context, isDone func() (bool, error)) error {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		if done, err := isDone(); done || err != nil {
			return err
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func anyExists(paths ...string) (bool, error) {
	for _, path := range paths {
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			return err == nil, err
		}
	}
	return false, nil
}

// read returns the contents of a file, or "" if it does not exist.
func read(path string) (string, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(text), err
}

// create creates an empty file unless it exists.
func create(path string) error {
	if exists, err := anyExists(path); exists || err != nil {
		return err
	}
	return write(path, "")
}

// write durably writes a file, and creates its directory if necessary. The write is not atomic,
// because a partial request or reply matches no complete one.
func write(path, text string) error {
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	// Some network file systems cannot sync a directory.
	_, _ = fsync.Path(dir), fsync.Path(filepath.Dir(dir))
	return nil
}
