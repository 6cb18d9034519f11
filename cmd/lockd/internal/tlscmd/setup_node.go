package tlscmd

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/lockd/lockd/cmd/lockd/internal/certfile"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/internal/platform/textfile"
	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/lockd"
)

// Paths, user and file mode that the packaged systemd unit uses.
const (
	configDir   = "/etc/lockd"
	unitDataDir = "/var/lib/lockd"
	auditLog    = "/var/log/lockd/audit.log"
	serviceUser = "lockd"

	groupReadableMode = 0o640
)

// backupEnv is a format string for the settings of lockd-backup.service. It takes the node's client
// address and the configuration directory.
const backupEnv = `# To turn on scheduled backups, run: systemctl enable --now lockd-backup.timer
# For a mounted directory, run "systemctl edit lockd-backup" and add RequiresMountsFor=DIR under [Unit].
#BACKUP_DIR=/var/lib/lockd-backup
#BACKUP_KEEP=48
LOCKD_ENDPOINTS=%[1]s
LOCKD_CACERT=%[2]s/ca.pem
LOCKD_CERT=%[2]s/node.pem
LOCKD_KEY=%[2]s/node.key
`

// nodeConfig is the configuration file of a node. The systemd unit already sets the data directory,
// but the file sets it too, for commands that run outside the unit, such as "lockd snapshot restore
// --config".
type nodeConfig struct {
	Name            string   `yaml:"name"`
	ClusterName     string   `yaml:"cluster_name"`
	DataDir         string   `yaml:"data_dir"`
	ListenClient    string   `yaml:"listen_client"`
	ListenRaft      string   `yaml:"listen_raft"`
	ListenGossip    string   `yaml:"listen_gossip"`
	ListenHTTP      string   `yaml:"listen_http"`
	Join            []string `yaml:"join,flow"`
	BootstrapFile   string   `yaml:"bootstrap_file,omitempty"`
	GossipKeyFile   string   `yaml:"gossip_key_file"`
	TLSCert         string   `yaml:"tls_cert"`
	TLSKey          string   `yaml:"tls_key"`
	TLSCA           string   `yaml:"tls_ca"`
	TLSClientCA     string   `yaml:"tls_client_ca"`
	AccessFile      string   `yaml:"access_file"`
	NoLoopbackTrust bool     `yaml:"no_loopback_trust"`
	Audit           string   `yaml:"audit"`
}

// newNodeConfig returns the configuration of a node that the packaged systemd unit runs.
func newNodeConfig(node setupNode, cluster string, common *clusterFiles) nodeConfig {
	const dir = configDir + "/"
	c := nodeConfig{
		Name: node.name, ClusterName: cluster, DataDir: unitDataDir,
		ListenClient: node.address(lockd.DefaultListenClient), ListenRaft: node.address(lockd.DefaultListenRaft),
		ListenGossip: node.address(lockd.DefaultListenGossip), ListenHTTP: node.address(lockd.DefaultListenHTTP),
		Join: common.seeds, GossipKeyFile: dir + gossipKeyFile,
		TLSCert: dir + "node.pem", TLSKey: dir + "node.key", TLSCA: dir + "ca.pem", TLSClientCA: dir + "ca.pem",
		AccessFile: dir + accessFile, NoLoopbackTrust: true, Audit: auditLog,
	}
	if common.permit != nil {
		c.BootstrapFile = dir + bootstrapFile
	}
	return c
}

// inDirectory returns the configuration of the same node if it runs from the setup's directory.
func (c nodeConfig) inDirectory(dir string) nodeConfig {
	prefix := filepath.Join(dir, c.Name) + "."
	c.DataDir, c.Audit = prefix+"data", prefix+"audit.log"
	c.TLSCert, c.TLSKey = prefix+"pem", prefix+"key"
	c.TLSCA = filepath.Join(dir, caName+".pem")
	c.TLSClientCA = c.TLSCA
	c.GossipKeyFile, c.AccessFile = filepath.Join(dir, gossipKeyFile), filepath.Join(dir, accessFile)
	if c.BootstrapFile != "" {
		c.BootstrapFile = prefix + bootstrapFile
	}
	return c
}

// encode returns the configuration file, followed by the settings in the mapping shared, which may
// be nil.
func (c nodeConfig) encode(shared *yaml.Node) ([]byte, error) {
	var root yaml.Node
	if err := root.Encode(c); err != nil {
		return nil, err
	}
	if shared != nil {
		root.Content = append(root.Content, shared.Content...)
	}
	return yaml.Marshal(&root)
}

// readSharedSettings validates the file of settings for every node, and returns its mapping. The
// result is nil if the file is missing or has no settings.
func readSharedSettings(file string) (*yaml.Node, error) {
	data, err := textfile.Read(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	settings, err := config.Load(file, noFlags{}, nil)
	if err != nil {
		return nil, err
	}
	for field := range reflect.TypeFor[nodeConfig]().Fields() {
		key, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
		if settings.IsSet(strings.ReplaceAll(key, "_", "-")) {
			return nil, fmt.Errorf("%s: remove %s, because lockd setup sets it", file, key)
		}
	}
	var document yaml.Node
	if err := yaml.Unmarshal(data, &document); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	if len(document.Content) == 0 || len(document.Content[0].Content) == 0 {
		return nil, nil
	}
	return document.Content[0], nil
}

// noFlags is a config.FlagSet in which no flag is set, so that Load calls no other method.
type noFlags struct{ config.FlagSet }

// IsSet implements config.FlagSet.
func (noFlags) IsSet(string) bool { return false }

// addNodeFiles adds a node's certificate, key and archive. For a node on loopback, it also adds the
// files that run the node from the setup's directory.
func (b *certBatch) addNodeFiles(node setupNode, common *clusterFiles) error {
	issued, err := b.addNode(node.nodeSpec)
	if err != nil {
		return err
	}
	settings := newNodeConfig(node, b.cluster(), common)
	archive, err := nodeArchive(settings, issued, common)
	if err != nil {
		return fmt.Errorf("create archive for %s: %w", node.name, err)
	}
	replace := b.Flags.Bool("force")
	b.files = append(b.files, certfile.File{
		Path: b.path(node.name + ".tar"), Kind: "node archive", Secret: true, Data: archive, Replace: replace,
	})
	if !node.ip.IsLoopback() {
		return nil
	}
	name := node.name + ".yaml"
	if strings.EqualFold(name, accessFile) || strings.EqualFold(name, settingsFile) {
		return b.UsageErrorf("invalid name %q: the file name %s is reserved", node.name, name)
	}
	dir, err := filepath.Abs(b.dir)
	if err != nil {
		return err
	}
	local, err := settings.inDirectory(dir).encode(common.settings)
	if err != nil {
		return fmt.Errorf("create configuration for %s: %w", node.name, err)
	}
	b.files = append(b.files, certfile.File{Path: b.path(name), Kind: "node settings", Data: local, Replace: replace})
	if common.permit != nil {
		b.files = append(b.files, certfile.File{
			Path: b.path(node.name + "." + bootstrapFile), Kind: "bootstrap file", Secret: true, Data: common.permit,
		})
	}
	return nil
}

// nodeArchive returns a tar archive of a node's configuration directory. The archive records the
// owner of each file by name, so extracting it as root makes the keys readable by the service user
// only. It contains no entry for the directory itself, so extracting it does not change the
// directory's permissions.
func nodeArchive(settings nodeConfig, issued *certs.Issued, common *clusterFiles) ([]byte, error) {
	var permit []certfile.File
	if common.permit != nil {
		// The service user owns secret files, so it can mark this one as used.
		permit = append(permit, certfile.File{Path: bootstrapFile, Data: common.permit, Secret: true})
	}
	cfg, err := settings.encode(common.settings)
	if err != nil {
		return nil, err
	}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, f := range append([]certfile.File{
		{Path: "lockd.env", Data: fmt.Appendf(nil, "LOCKD_CONFIG=%s/lockd.yaml\n", configDir)},
		{Path: "lockd.yaml", Data: cfg},
		{Path: accessFile, Data: common.rules},
		{Path: "ca.pem", Data: common.caCert},
		{Path: "node.pem", Data: issued.CertPEM},
		{Path: "node.key", Data: issued.KeyPEM, Secret: true},
		{Path: gossipKeyFile, Data: common.gossipKey, Secret: true},
		{Path: "backup.env", Data: fmt.Appendf(nil, backupEnv, settings.ListenClient, configDir)},
	}, permit...) {
		header := &tar.Header{
			Name: f.Path, Size: int64(len(f.Data)), ModTime: time.Now().Truncate(time.Second),
			Mode: groupReadableMode, Uname: "root", Gname: serviceUser,
		}
		if f.Secret {
			header.Mode, header.Uname = certfile.SecretFileMode, serviceUser
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.Data); err != nil {
			return nil, err
		}
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return archive.Bytes(), nil
}
