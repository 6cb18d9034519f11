package servecmd

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"

	"github.com/lockd/lockd/cmd/lockd/internal/datadir"
	"github.com/lockd/lockd/internal/platform/owner"
	"github.com/lockd/lockd/internal/security/audit"
	"github.com/lockd/lockd/internal/storage/nodestore"
)

// serveAsOwner is like datadir.ActAsOwner, for a node. Call finish after the node has stopped. A
// node whose identity file belongs to root has always run as root, and continues to do so.
func (d *daemon) serveAsOwner() (finish func()) {
	dataDir := d.settings.DataDir
	if _, ok := owner.Other(filepath.Join(dataDir, nodestore.IdentityFile)); !ok || d.settings.Dev {
		return func() {}
	}
	datadir.ActAsOwner(d.Context, dataDir, d.checkUnprivileged)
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
		if err := datadir.CheckWritable(s.AuditFile); err != nil {
			return err
		}
	}
	return errors.Join(datadir.CheckWritable(s.BootstrapFile), datadir.CheckReadable(
		d.Flags.String("config"), s.TLSCert, s.TLSKey, s.TLSCA, s.TLSClientCA, s.AccessFile, s.GossipKeyFile))
}
