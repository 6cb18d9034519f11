package checkpoint

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/lockd/lockd/raft"
)

const (
	currentName        = "CURRENT"
	quarantinePrefix   = "damaged-"
	storePrefix        = "sm-"
	initialStorePrefix = "sm-0-"
	tempSuffix         = ".tmp"
)

var storeNamePattern = regexp.MustCompile(`^sm-[0-9]+-[0-9a-f]{16}$`)

// newStoreName returns a unique directory name for a store that starts with the state at index.
func newStoreName(index raft.Index) string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return fmt.Sprintf("%s%d-%s", storePrefix, index, hex.EncodeToString(b[:]))
}

// initialIndex returns the index encoded in a store's directory name.
func initialIndex(name string) raft.Index {
	number, _, _ := strings.Cut(strings.TrimPrefix(name, storePrefix), "-")
	index, _ := strconv.ParseUint(number, 10, 64) // already validated by storeNamePattern
	return raft.Index(index)
}

// openCurrent opens the store that CURRENT refers to, and removes all other stores and temporary
// files. If the store is corrupt or missing, it is replaced with an empty one.
func (d *Disk) openCurrent() error {
	name, err := d.readCurrent()
	if err != nil {
		return err
	}
	stores, err := filepath.Glob(d.files.path(storePrefix + "*"))
	if err != nil {
		return err
	}
	if name == "" {
		return d.openWithoutCurrent(stores)
	}
	tempFiles, err := filepath.Glob(d.files.path("*" + tempSuffix))
	if err != nil {
		return err
	}
	for _, path := range append(tempFiles, stores...) {
		if base := filepath.Base(path); base != name {
			if err := d.files.remove(base); err != nil {
				return err
			}
		}
	}
	_, err = os.Stat(d.files.path(name))
	if errors.Is(err, fs.ErrNotExist) && !strings.HasPrefix(name, initialStorePrefix) {
		if err := os.Mkdir(d.files.path(quarantinePrefix+name), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		return d.resetAfterCorruption(name, fmt.Errorf("%s refers to missing directory %s", currentName, name))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err = d.openStore(name); err == nil || isEnvironmentError(err) || errors.Is(err, ErrVersion) {
		return err
	}
	return d.replaceCorrupt(name, err)
}

// readCurrent returns the store name in CURRENT, or "" if the file is missing or invalid.
func (d *Disk) readCurrent() (string, error) {
	b, err := os.ReadFile(d.files.path(currentName))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	name := strings.TrimSuffix(string(b), "\n")
	if err != nil || !storeNamePattern.MatchString(name) {
		return "", err
	}
	return name, nil
}

// openWithoutCurrent creates an empty store when there is no valid CURRENT file. CURRENT is written
// before any store is created, so existing stores mean that the file was lost. They are
// quarantined.
func (d *Disk) openWithoutCurrent(stores []string) error {
	if len(stores) == 0 {
		return d.createEmpty()
	}
	for _, path := range stores[1:] {
		if err := d.quarantine(filepath.Base(path)); err != nil {
			return err
		}
	}
	return d.replaceCorrupt(filepath.Base(stores[0]), fmt.Errorf("%s file is missing or invalid", currentName))
}

// createEmpty creates an empty store and makes it current.
func (d *Disk) createEmpty() error {
	name := newStoreName(0)
	if err := d.writeCurrent(name); err != nil {
		return err
	}
	return d.openStore(name)
}

// writeCurrent atomically sets the contents of CURRENT to name.
func (d *Disk) writeCurrent(name string) error {
	return d.files.replace(currentName, func(w *os.File) error {
		_, err := w.WriteString(name + "\n")
		return err
	}, nil)
}

func (d *Disk) openStore(name string) error {
	if err := d.checkTableSpace(); err != nil {
		return err
	}
	db, err := openBadger(badgerOptions(d.files.path(name), d.opt.Logger))
	if err != nil {
		return err
	}
	txn := db.NewTransaction(false)
	head, err := readHead(txn)
	txn.Discard()
	if initial := initialIndex(name); err == nil && head.Index < initial {
		err = fmt.Errorf("store %s is at index %d, before its initial index %d", name, head.Index, initial)
	}
	if err != nil {
		return errors.Join(err, RunWithTimeout(d.opt.Timeout, "close", func() error { return d.closeBadger(db) }))
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.current, d.head = &generation{db: db, name: name}, head
	return nil
}

func (d *Disk) quarantine(name string) error { return d.files.rename(name, quarantinePrefix+name) }

// replaceCorrupt quarantines the named store, which must be closed, and replaces it with an empty
// one.
func (d *Disk) replaceCorrupt(name string, cause error) error {
	if err := d.quarantine(name); err != nil {
		return errors.Join(cause, err)
	}
	return d.resetAfterCorruption(name, cause)
}

// resetAfterCorruption records the corruption for Load to report, and creates an empty store.
func (d *Disk) resetAfterCorruption(name string, cause error) error {
	d.corruption = &CorruptError{QuarantinePath: d.files.path(quarantinePrefix + name), Err: cause}
	return d.createEmpty()
}

// quarantinedPaths returns the paths of all quarantined stores.
func (d *Disk) quarantinedPaths() []string {
	found, _ := filepath.Glob(d.files.path(quarantinePrefix + "*")) // the pattern is valid
	return found
}

// removeQuarantined removes all quarantined stores. Call it only after a replacement state is
// durable.
func (d *Disk) removeQuarantined() error {
	var errs []error
	for _, path := range d.quarantinedPaths() {
		errs = append(errs, d.files.remove(filepath.Base(path)))
	}
	return errors.Join(errs...)
}
