package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"

	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/internal/platform/owner"
	"github.com/lockd/lockd/internal/security/audit"
	"github.com/lockd/lockd/internal/storage/nodestore"
)

// actAsOwner switches a command that root has started to the owner of a data directory, so that
// even a killed command leaves no files that the node cannot open. canWork reports whether that
// user can access the command's other resources. If not, the command continues as root, and must
// call [nodestore.ReturnToOwner] when it ends.
func actAsOwner(c *command.Context, dataDir string, canWork func() error) {
	u, ok := owner.Other(dataDir)
	if !ok {
		return
	}
	nodestore.ReturnToOwner(dataDir) // root may have left files earlier
	err := u.Assume(func() error {
		if _, err := os.Stat(dataDir); errors.Is(err, fs.ErrPermission) {
			return err
		}
		return canWork()
	})
	if err != nil {
		c.Warnf("running as root instead of %v, who owns %s and gets the new files at the end: %v", u, dataDir, err)
	}
}

// checkReadable returns an error if this process may not read one of the existing paths.
func checkReadable(paths ...string) error {
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && info.Mode()&fs.ModeNamedPipe != 0 {
			continue // opening a pipe can block
		}
		f, err := os.Open(path)
		if errors.Is(err, fs.ErrPermission) {
			return err
		}
		_ = f.Close() // f may be nil
	}
	return nil
}

// checkWritable returns an error if another user keeps this process from writing or creating path.
func checkWritable(path string) error {
	if path == "" {
		return nil
	}
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		path = filepath.Dir(path)
	}
	if u, denied := owner.Denies(path); denied {
		return fmt.Errorf("%s belongs to %v", path, u)
	}
	return checkReadable(path)
}

// serveAsOwner is like actAsOwner, for a node. Call finish after the node has stopped. A node whose
// identity file belongs to root has always run as root, and continues to do so.
func (d *daemon) serveAsOwner() (finish func()) {
	dataDir := d.settings.DataDir
	if _, ok := owner.Other(filepath.Join(dataDir, nodestore.IdentityFile)); !ok || d.settings.Dev {
		return func() {}
	}
	actAsOwner(d.Context, dataDir, d.checkUnprivileged)
	return func() { nodestore.ReturnToOwner(dataDir) }
}

// checkUnprivileged returns an error if the node's files or ports require root.
func (d *daemon) checkUnprivileged() error {
	const minUnprivilegedPort = 1024
	s := d.settings
	for _, address := range []string{s.ListenClient, s.ListenRaft, s.ListenGossip, s.ListenHTTP} {
		_, text, _ := net.SplitHostPort(address) // a listener can be off
		if port, _ := strconv.Atoi(text); port > 0 && port < minUnprivilegedPort {
			return fmt.Errorf("port %d is privileged", port)
		}
	}
	if s.AuditFile != audit.Stderr {
		if err := checkWritable(s.AuditFile); err != nil {
			return err
		}
	}
	return errors.Join(checkWritable(s.BootstrapFile), checkReadable(
		d.Flags.String("config"), s.TLSCert, s.TLSKey, s.TLSCA, s.TLSClientCA, s.AccessFile, s.GossipKeyFile))
}
