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

// Names and limits of the files in a data directory.
const (
	IdentityFile     = "node.json"
	maxIdentityBytes = 64 << 10
	LogDir           = "log"
	StateDir         = "state"
	HistoryDir       = "history"
	KeyringFile      = "gossip.keyring"
	RulesMarkerFile  = "access.required"
	tempSuffix       = ".tmp"
	lostAndFound     = "lost+found"

	// StagingDir is the subdirectory in which a restore or recovery builds the new node's files.
	StagingDir = "lockd-staging"
	// ArchivePrefix is the name prefix of subdirectories that contain the files of a replaced node.
	ArchivePrefix = "before-"
)

// ErrDataDirInUse is wrapped by the error for a data directory that another process has locked.
var ErrDataDirInUse = errors.New("data directory is in use by another lockd process")

// Dir is a [Store] in a data directory. It holds an exclusive lock on the directory until it is
// closed.
type Dir struct {
	Path string
	dir  *wal.Dir
	// InsecurePerm is the directory's mode if it gives other users access and this process cannot
	// change it. Otherwise it is 0.
	InsecurePerm fs.FileMode
	syncTimer
}

var _ Store = (*Dir)(nil)

// OpenDir opens and locks the data directory at path, creating it if necessary. It rejects a
// nonempty directory that does not belong to a node.
func OpenDir(path string) (*Dir, error) { return lockDir(path, (*Dir).checkContents, (*Dir).restrict) }

// LockDir is like [OpenDir], but does not modify an existing directory.
func LockDir(path string) (*Dir, error) { return lockDir(path, (*Dir).checkContents) }

// lockDir locks the directory at path, and then runs the steps on it. If one fails, it unlocks the
// directory again.
func lockDir(path string, steps ...func(*Dir) error) (_ *Dir, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("open data directory %s: %w", path, err)
		}
	}()
	if err := os.MkdirAll(filepath.Dir(filepath.Clean(path)), 0o700); err != nil {
		return nil, err
	}
	dir, err := wal.DirFS(filepath.Clean(path))
	if target, _ := os.Readlink(filepath.Clean(path)); target != "" && errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("symbolic link target %s does not exist: is its disk mounted?", target)
	}
	if errors.Is(err, wal.ErrInUse) {
		return nil, fmt.Errorf("%w: stop that process, or use a separate directory for each node", ErrDataDirInUse)
	}
	if err != nil {
		return nil, err
	}
	d := &Dir{Path: filepath.Clean(path), dir: dir}
	for _, step := range steps {
		if err := step(d); err != nil {
			return nil, errors.Join(err, d.Close())
		}
	}
	return d, nil
}

// checkContents checks that the directory belongs to a node or is unused.
func (d *Dir) checkContents() error {
	names, err := d.dir.List()
	if err != nil {
		return err
	}
	foreignFiles := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return name == IdentityFile+tempSuffix || name == StagingDir || strings.HasPrefix(name, formerMembersFile) ||
			d.outlastsNode(name)
	})
	_, stagedErr := os.Lstat(filepath.Join(d.Path, StagingDir, IdentityFile))
	if !slices.Contains(names, IdentityFile) && stagedErr != nil && len(foreignFiles) > 0 {
		return fmt.Errorf(
			"directory has no %s and is not empty: it contains %s; move the files out, or use another directory",
			IdentityFile, listNames(foreignFiles))
	}
	return nil
}

// outlastsNode reports whether an entry of the directory can stay when its node is replaced.
func (d *Dir) outlastsNode(name string) bool {
	return name == lostAndFound || strings.HasPrefix(name, ArchivePrefix) ||
		(name == HistoryDir && d.hasOnlyHistoryFiles())
}

// restrict limits the directory's permissions to the owner. It is not an error if they cannot be
// changed, because a Kubernetes volume belongs to root and the node writes to it through group
// permissions.
func (d *Dir) restrict() error {
	info, err := os.Stat(d.Path)
	if err != nil || info.Mode().Perm()&0o077 == 0 {
		return err
	}
	err = os.Chmod(d.Path, 0o700) //nolint:gosec // directories need the execute bit
	if errors.Is(err, fs.ErrPermission) {
		d.InsecurePerm = info.Mode().Perm()
		return nil
	}
	return err
}

// hasOnlyHistoryFiles reports whether HistoryDir is a directory that contains only the files of a
// lock history. Such a directory may be all that remains of an erased node.
func (d *Dir) hasOnlyHistoryFiles() bool {
	entries, err := os.ReadDir(filepath.Join(d.Path, HistoryDir))
	return err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return filepath.Ext(e.Name()) != ".hist" && e.Name() != lostAndFound
	})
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

// ReadIdentity returns the identity stored in dir, or the zero Identity if there is none. It does
// not lock the directory, so it also works while a node is running.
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
	if len(b) > maxIdentityBytes {
		return Identity{}, fmt.Errorf("file is too large: %d bytes (maximum: %d)", len(b), maxIdentityBytes)
	}
	var version struct {
		Format int `json:"format"`
	}
	if err := json.Unmarshal(b, &version); err != nil {
		return Identity{}, err
	}
	if version.Format < 1 {
		return Identity{}, errors.New("missing or invalid format version")
	}
	if version.Format != IdentityFormat {
		return Identity{Format: version.Format}, nil // other fields may differ between versions
	}
	if err := json.Unmarshal(b, &id); err != nil {
		return Identity{}, err
	}
	strict := json.NewDecoder(bytes.NewReader(b))
	strict.DisallowUnknownFields()
	if err := strict.Decode(new(Identity)); err != nil {
		return Identity{}, err
	}
	isListed := slices.ContainsFunc(id.Members, func(m Member) bool { return m.Name == id.Name })
	if (id.ID != DeriveNodeID(id.ClusterName, id.Name) && !id.Joins) ||
		(len(id.Members) > 0 && (!isListed || id.Joins)) {
		return Identity{}, errors.New("node ID, name and member list are inconsistent")
	}
	return id, nil
}

// Save implements Store. It replaces the identity file atomically.
func (d *Dir) Save(id Identity) error { return d.writeJSON(IdentityFile, id) }

func (d *Dir) writeJSON(name string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err == nil {
		err = d.writeAtomic(name, append(b, '\n'))
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", filepath.Join(d.Path, name), err)
	}
	return nil
}

func (d *Dir) writeAtomic(name string, b []byte) error {
	if err := d.dir.Remove(name + tempSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := d.dir.Open(name+tempSuffix, true)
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
	if err := d.dir.Rename(name+tempSuffix, name); err != nil {
		return err
	}
	return d.dir.SyncDir()
}

// StatePath returns the path of the checkpoint directory.
func (d *Dir) StatePath() string { return filepath.Join(d.Path, StateDir) }

// OpenCheckpoint implements Store.
func (d *Dir) OpenCheckpoint(id Identity, log *slog.Logger) (checkpoint.Store, error) {
	if id.isDiscovering() {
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
		// Any existing log is from an interrupted bootstrap, so it contains no votes or
		// acknowledged entries.
		if err := os.RemoveAll(path); err != nil {
			return nil, err
		}
	}
	files, err := wal.DirFS(path)
	if err != nil {
		return nil, err
	}
	o := wal.Options{FS: files, Identity: wal.Identity{Cluster: id.Cluster(), Peer: id.Peer()}}
	o.SegmentBytes = checkpoint.LimitsFor(d.Path).SegmentBytes
	o.Events.Appending, o.Events.Appended = d.startWrite, d.endWrite
	open := wal.Open
	if !id.Bootstrapped {
		open = wal.Create
	}
	log, err := open(o)
	if errors.Is(err, wal.ErrNoLog) {
		err = fmt.Errorf("%w in %s: is its disk mounted?", err, path)
	}
	if err != nil {
		return nil, errors.Join(err, files.Close())
	}
	return log, nil
}

// Close implements Store.
func (d *Dir) Close() error { return d.dir.Close() }
