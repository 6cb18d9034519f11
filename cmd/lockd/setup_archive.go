package main

import (
	"archive/tar"
	"bytes"
	"fmt"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/lockd"
)

// The layout of the packaged systemd unit.
const (
	configDir   = "/etc/lockd"
	unitDataDir = "/var/lib/lockd"
	auditLog    = "/var/log/lockd/audit.log"
	serviceUser = "lockd"

	groupReadableMode = 0o640
)

// nodeConfig is the configuration file of a node. It repeats the unit's data directory for
// commands that run outside the unit, such as "lockd snapshot restore --config".
type nodeConfig struct {
	Name            string   `yaml:"name"`
	ClusterName     string   `yaml:"cluster_name"`
	DataDir         string   `yaml:"data_dir"`
	ListenClient    string   `yaml:"listen_client"`
	ListenRaft      string   `yaml:"listen_raft"`
	ListenGossip    string   `yaml:"listen_gossip"`
	ListenHTTP      string   `yaml:"listen_http"`
	Join            []string `yaml:"join,flow"`
	BootstrapExpect int      `yaml:"bootstrap_expect,omitempty"`
	GossipKeyFile   string   `yaml:"gossip_key_file"`
	TLSCert         string   `yaml:"tls_cert"`
	TLSKey          string   `yaml:"tls_key"`
	TLSCA           string   `yaml:"tls_ca"`
	TLSClientCA     string   `yaml:"tls_client_ca"`
	AccessFile      string   `yaml:"access_file"`
	NoLoopbackTrust bool     `yaml:"no_loopback_trust"`
	Audit           string   `yaml:"audit"`
}

// nodeArchive returns a tar archive of a node's configuration directory. The archive records the
// owner of each file by name, so extracting it as root makes the keys readable by the service user
// only. It has no directory entry, which leaves the permissions of the directory unchanged.
func nodeArchive(node setupNode, cluster string, issued *certs.Issued, shared *clusterFiles) ([]byte, error) {
	const dir = configDir + "/"
	config, err := yaml.Marshal(nodeConfig{
		Name: node.name, ClusterName: cluster, DataDir: unitDataDir,
		ListenClient: node.address(lockd.DefaultListenClient), ListenRaft: node.address(lockd.DefaultListenRaft),
		ListenGossip: node.address(lockd.DefaultListenGossip), ListenHTTP: node.address(lockd.DefaultListenHTTP),
		Join: shared.seeds, BootstrapExpect: shared.expect, GossipKeyFile: dir + gossipKeyFile,
		TLSCert: dir + "node.pem", TLSKey: dir + "node.key", TLSCA: dir + "ca.pem", TLSClientCA: dir + "ca.pem",
		AccessFile: dir + accessFile, NoLoopbackTrust: true, Audit: auditLog,
	})
	if err != nil {
		return nil, err
	}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, f := range []outputFile{
		{Path: "lockd.env", data: fmt.Appendf(nil, "LOCKD_CONFIG=%slockd.yaml\n", dir)},
		{Path: "lockd.yaml", data: config},
		{Path: accessFile, data: shared.rules},
		{Path: "ca.pem", data: shared.caCert},
		{Path: "node.pem", data: issued.CertPEM},
		{Path: "node.key", data: issued.KeyPEM, Secret: true},
		{Path: gossipKeyFile, data: shared.gossipKey, Secret: true},
	} {
		header := &tar.Header{
			Name: f.Path, Size: int64(len(f.data)), ModTime: time.Now().Truncate(time.Second),
			Mode: groupReadableMode, Uname: "root", Gname: serviceUser,
		}
		if f.Secret {
			header.Mode, header.Uname = secretFileMode, serviceUser
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.data); err != nil {
			return nil, err
		}
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return archive.Bytes(), nil
}
