package nodestore

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/wal"
)

// What is in a data directory.
const (
	IdentityFile  = "node.json"
	identityBytes = 64 << 10
	LogDir        = "log"
	StateDir      = "state"
	unfinished    = ".tmp"

	// StagingDir is the subdirectory in which a restore or recovery builds the new node.
	StagingDir = "lockd-staging"
	// KeptPrefix starts the names of subdirectories that contain the files of an earlier node.
	KeptPrefix = "before-"
)

// ErrDataDirInUse is wrapped by the error of a start with the data directory of a process that runs.
var ErrDataDirInUse = errors.New("another lockd process runs with it")

// Dir is a Store on a disk. It is locked against other processes until it is closed.
type Dir struct {
	Path string
	dir  *wal.Dir
	Wide fs.FileMode // its permissions, if others have some and this user cannot take them away
}

var _ Store = (*Dir)(nil)

// OpenDir opens a node's directory, or makes one. A directory that holds something else is refused.
func OpenDir(path string) (_ *Dir, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("open the data directory %s: %w", path, err)
		}
	}()
	if err := os.MkdirAll(filepath.Dir(filepath.Clean(path)), 0o700); err != nil {
		return nil, err
	}
	dir, err := wal.DirFS(filepath.Clean(path))
	if target, _ := os.Readlink(filepath.Clean(path)); target != "" && errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("it is a link to %s, which does not exist: is its disk mounted?", target)
	}
	if errors.Is(err, wal.ErrInUse) {
		return nil, fmt.Errorf("%w: stop that one, or give this node a directory of its own", ErrDataDirInUse)
	}
	if err != nil {
		return nil, err
	}
	d := &Dir{Path: filepath.Clean(path), dir: dir}
	if err := d.own(); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return d, nil
}

// own checks that the directory belongs to a node or is unused. It removes the permissions of other
// users if it can: a Kubernetes volume belongs to root, and the node writes to it via its group.
func (d *Dir) own() error {
	names, err := d.dir.List()
	if err != nil {
		return err
	}
	const ofFileSystem = "lost+found"
	foreign := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return name == ofFileSystem || name == IdentityFile+unfinished || name == StagingDir ||
			strings.HasPrefix(name, KeptPrefix)
	})
	_, unstaged := os.Lstat(filepath.Join(d.Path, StagingDir, IdentityFile))
	if !slices.Contains(names, IdentityFile) && unstaged != nil && len(foreign) > 0 {
		return fmt.Errorf("it has no %s and is not empty: it contains %s; move the files out, or use another directory",
			IdentityFile, listNames(foreign))
	}
	info, err := os.Stat(d.Path)
	if err != nil || info.Mode().Perm()&0o077 == 0 {
		return err
	}
	err = os.Chmod(d.Path, 0o700) //nolint:gosec // of a directory, and less than it was
	if errors.Is(err, fs.ErrPermission) {
		d.Wide = info.Mode().Perm()
		return nil
	}
	return err
}

// listNames formats the first few file names, in sorted order, for an error message.
func listNames(names []string) string {
	const maxListed = 5
	names = slices.Sorted(slices.Values(names))
	if len(names) > maxListed {
		return fmt.Sprintf("%q and %d more", names[:maxListed], len(names)-maxListed)
	}
	return fmt.Sprintf("%q", names)
}

// Load implements Store.
func (d *Dir) Load() (Identity, error) { return ReadIdentity(d.Path) }

// ReadIdentity returns the identity in a directory, which somebody else may use; the zero one if there is none.
func ReadIdentity(dir string) (id Identity, err error) {
	b, err := os.ReadFile(filepath.Join(dir, IdentityFile))
	if errors.Is(err, fs.ErrNotExist) {
		return Identity{}, nil
	}
	if err != nil {
		return Identity{}, err
	}
	if id, err = decodeIdentity(b); err != nil {
		return Identity{}, fmt.Errorf("read %s: %w", filepath.Join(dir, IdentityFile), err)
	}
	return id, nil
}

func decodeIdentity(b []byte) (id Identity, err error) {
	if len(b) > identityBytes {
		return Identity{}, fmt.Errorf("%d bytes, more than %d", len(b), identityBytes)
	}
	var of struct {
		Format int `json:"format"`
	}
	if err := json.Unmarshal(b, &of); err != nil {
		return Identity{}, err
	}
	if of.Format < 1 {
		return Identity{}, errors.New("it names no format")
	}
	if of.Format != IdentityFormat {
		return Identity{Format: of.Format}, nil // what else it says, and how, another version knows
	}
	if err := json.Unmarshal(b, &id); err != nil {
		return Identity{}, err
	}
	read := json.NewDecoder(bytes.NewReader(b))
	read.DisallowUnknownFields()
	if err := read.Decode(new(Identity)); err != nil {
		return Identity{}, err
	}
	listed := slices.ContainsFunc(id.Members, func(m Member) bool { return m.Name == id.Name })
	if id.ID != NodeIDOf(id.ClusterName, id.Name) && !id.Joins || len(id.Members) > 0 && (!listed || id.Joins) {
		return Identity{}, errors.New("it contradicts itself")
	}
	return id, nil
}

// Save replaces the file in one step.
func (d *Dir) Save(id Identity) error {
	b, err := json.MarshalIndent(id, "", "  ")
	if err == nil {
		err = d.replace(IdentityFile, append(b, '\n'))
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", filepath.Join(d.Path, IdentityFile), err)
	}
	return nil
}

func (d *Dir) replace(name string, b []byte) error {
	if err := d.dir.Remove(name + unfinished); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := d.dir.Open(name+unfinished, true)
	if err != nil {
		return err
	}
	n, err := f.WriteAt(b, 0)
	if err == nil && n < len(b) {
		err = io.ErrShortWrite
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := d.dir.Rename(name+unfinished, name); err != nil {
		return err
	}
	return d.dir.SyncDir()
}

// StatePath returns where the checkpoint is.
func (d *Dir) StatePath() string { return filepath.Join(d.Path, StateDir) }

// OpenCheckpoint implements Store.
func (d *Dir) OpenCheckpoint(id Identity, log *slog.Logger) (checkpoint.Store, error) {
	if id.discovers() {
		if err := os.RemoveAll(d.StatePath()); err != nil {
			return nil, err
		}
	}
	store, err := checkpoint.Open(checkpoint.Options{Dir: d.StatePath(), Logger: log})
	if err != nil {
		return nil, err
	}
	return store, nil
}

// OpenLog implements Store.
func (d *Dir) OpenLog(id Identity) (raft.Storage, error) {
	path := filepath.Join(d.Path, LogDir)
	if !id.Bootstrapped {
		// An unfinished bootstrap has left it: nobody has voted by it or relied on it.
		if err := os.RemoveAll(path); err != nil {
			return nil, err
		}
	}
	files, err := wal.DirFS(path)
	if err != nil {
		return nil, err
	}
	o := wal.Options{FS: files, Identity: wal.Identity{Cluster: id.Cluster(), Peer: id.Peer()}}
	o.SegmentBytes = checkpoint.LimitsFor(d.Path).Segment
	open := wal.Open
	if !id.Bootstrapped {
		open = wal.Create
	}
	log, err := open(o)
	if errors.Is(err, wal.ErrNoLog) {
		err = fmt.Errorf("%w: it is missing from %s: is its disk mounted?", err, path)
	}
	if err != nil {
		return nil, errors.Join(err, files.Close())
	}
	return log, nil
}

// Close implements Store.
func (d *Dir) Close() error { return d.dir.Close() }
