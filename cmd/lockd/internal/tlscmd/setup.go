package tlscmd

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"github.com/lockd/lockd/cmd/lockd/internal/certfile"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/platform/textfile"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

const setupHelp = `Generates the files for a cluster with mutual TLS (mTLS), gossip encryption,
access rules and an audit log. It writes only local files: a CA, a client
certificate and a web UI credential for the identity "admin", and an archive
NAME.tar for each node. Extract each archive as root into /etc/lockd on its host
and start the systemd unit.

The archives create a cluster only once, and only within seven days, so that
nodes that later lose their disks cannot create a second one. If you start the
nodes after that time, run "lockd cluster init" on one of them.

IP is the address that the node listens on. Each HOST is an additional DNS name
or IP address for its certificate. With --join, the nodes are added to a running
cluster, using the CA, gossip.key and access.yaml in --dir.

setup does not read the running nodes, so a new archive lacks the settings that
you added to them, such as protect_quorum. Add those settings to each new node
before you start it.

Examples:
lockd setup n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3
lockd setup --join 10.0.0.1,10.0.0.2,10.0.0.3 n4=10.0.0.4`

// Names of the files that "lockd setup" writes for the whole cluster.
const (
	adminName     = "admin"
	gossipKeyFile = "gossip.key"
	accessFile    = "access.yaml"
	bootstrapFile = "bootstrap.json"
)

// initialRules is the access file of a new cluster, without the hash of admin.credential and the
// name that all node certificates share.
const initialRules = `# Access rules. Anything that no rule allows is denied. See: lockd help access
identities:
  admin:
    certificates: [admin]
    credentials: [%s]
    may: [{ hold: "", watch: "", break: "", admin: true }]
  backup: # lockd-backup.timer and commands on a node's host use the node's certificate
    certificates: [%s]
    may: [{ see: "", admin: true }]
`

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

// Setup returns the command "lockd setup".
func Setup(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "setup", Category: command.GroupCluster, Usage: "Generate the configuration for a secure cluster",
		UsageText: "lockd setup [flags] NAME=IP[,HOST...]...", Description: setupHelp, Action: p.Action(runSetup),
		Flags: []cli.Flag{
			&cli.StringSliceFlag{Name: "join", Usage: "Gossip addresses of running nodes, `SEED`,..."},
			hostFlag(), clusterNameFlag("lockd; with --join, the CA's cluster"), daysFlag("365"), dirFlag(),
			&cli.BoolFlag{Name: "force", Usage: "With --join, overwrite the existing files of the named nodes"},
		},
	}
}

// clusterFiles is the part of a node's archive that is the same on every node.
type clusterFiles struct {
	caCert, gossipKey, rules []byte

	seeds  []string
	permit []byte // contents of bootstrapFile; nil for nodes that join a running cluster

	credential []byte // the administrator's, which no archive contains; nil for a running cluster
}

// setupNode is a node and the IP address that it listens on.
type setupNode struct {
	nodeSpec
	ip netip.Addr
}

// address returns the node's IP address with the port of a default listen address.
func (n setupNode) address(defaultAddr string) string {
	return netip.AddrPortFrom(n.ip, netip.MustParseAddrPort(defaultAddr).Port()).String()
}

func runSetup(_ context.Context, c *command.Context) error {
	nodes, err := setupNodes(c)
	if err != nil {
		return err
	}
	b, err := newCertBatch(c)
	if err != nil {
		return err
	}
	var common *clusterFiles
	if c.Flags.IsSet("join") {
		seeds := slices.DeleteFunc(slices.Clone(c.Flags.StringSlice("join")), func(s string) bool { return s == "" })
		common, err = b.loadClusterFiles(seeds)
	} else {
		common, err = b.createClusterFiles(nodes)
	}
	if err != nil {
		return err
	}
	for _, node := range nodes {
		issued, err := b.addNode(node.nodeSpec)
		if err != nil {
			return err
		}
		archive, err := nodeArchive(node, b.cluster(), issued, common)
		if err != nil {
			return fmt.Errorf("create archive for %s: %w", node.name, err)
		}
		b.files = append(b.files, certfile.File{
			Path: b.path(node.name + ".tar"), Kind: "node archive", Secret: true,
			Data: archive, Replace: c.Flags.Bool("force"),
		})
	}
	if common.credential != nil { // last, so that the other files keep their positions in the JSON output
		b.files = append(b.files, certfile.File{
			Path: b.path(adminName + ".credential"), Kind: "credential", Secret: true, Data: common.credential,
		})
	}
	if err := b.commit(); err != nil {
		return err
	}
	if !c.Flags.IsSet("join") {
		c.Infof("on each node, as root: tar -xf NAME.tar -C %s && systemctl enable --now lockd", configDir)
		return nil
	}
	c.Infof("the archives lack settings that you added to the running nodes, such as protect_quorum and job_prefixes")
	c.Infof("on each new node, as root:")
	c.Infof("1. tar -xf NAME.tar -C %s", configDir)
	c.Infof(`2. compare "lockd serve --check-config" with a running node, and complete %s/lockd.yaml`, configDir)
	c.Infof(`3. copy that node's drop-ins ("systemctl cat lockd") and the BACKUP_ lines of its backup.env`)
	c.Infof("4. systemctl enable --now lockd, and likewise lockd-backup.timer if the host saves backups")
	return nil
}

// setupNodes parses the NAME=IP[,HOST...] arguments.
func setupNodes(c *command.Context) ([]setupNode, error) {
	args, err := c.ArgList("NAME=IP")
	if err != nil {
		return nil, err
	}
	var nodes []setupNode
	for _, arg := range args {
		node := setupNode{nodeSpec: parseNodeSpec(arg)}
		if len(node.hosts) > 0 {
			node.ip, _ = netip.ParseAddr(node.hosts[0]) // the IsValid check below reports errors
			node.ip = node.ip.Unmap()
		}
		if !node.ip.IsValid() {
			return nil, c.UsageErrorf("invalid node %q: use NAME=IP without a port, such as n1=10.0.0.1", arg)
		}
		if i := slices.IndexFunc(nodes, func(n setupNode) bool { return n.ip == node.ip }); i >= 0 {
			return nil, c.UsageErrorf("nodes %q and %q have the same address %s", nodes[i].name, node.name, node.ip)
		}
		nodes = append(nodes, node)
	}
	return nodes, nil
}

// createClusterFiles adds the CA, the gossip key, the access rules and the administrator's files.
func (b *certBatch) createClusterFiles(nodes []setupNode) (*clusterFiles, error) {
	if b.Flags.Bool("force") {
		return nil, b.UsageErrorf("--force requires --join; the CA of an existing cluster is never replaced")
	}
	cfg := lockd.Config{Name: lockd.DefaultName, Memory: true, BootstrapExpect: len(nodes)}
	if err := cfg.Validate(); err != nil {
		return nil, b.UsageErrorf("too many nodes for a new cluster; add the others later with --join (%v)",
			config.UseSettingNames(err))
	}
	if err := b.createCA(b.now.AddDate(0, 0, max(b.days, defaultCADays))); err != nil {
		return nil, err
	}
	credential := access.NewCredential() // for the web UI, because browsers cannot import PEM keys
	common := &clusterFiles{
		caCert: b.files[0].Data, gossipKey: []byte(membership.NewKey().String() + "\n"),
		rules:  fmt.Appendf(nil, initialRules, access.HashOf(credential), certs.NodeName(b.cluster())),
		permit: bootstrap.NewPermit(len(nodes), b.now), credential: credential,
	}
	var endpoints []string
	for _, node := range nodes {
		common.seeds = append(common.seeds, node.address(lockd.DefaultListenGossip))
		endpoints = append(endpoints, node.address(lockd.DefaultListenClient))
	}
	dir, err := filepath.Abs(b.dir)
	if err != nil {
		return nil, err
	}
	b.files = append(b.files,
		certfile.File{Path: b.path(gossipKeyFile), Kind: "gossip key", Secret: true, Data: common.gossipKey},
		certfile.File{Path: b.path(accessFile), Kind: "access rules", Data: common.rules},
		certfile.File{Path: b.path(adminName + ".env"), Kind: "shell variables", Data: adminEnv(dir, endpoints)})
	return common, b.addClient(adminName)
}

// loadClusterFiles reads and validates the files of an existing cluster.
func (b *certBatch) loadClusterFiles(seeds []string) (*clusterFiles, error) {
	if len(seeds) == 0 {
		return nil, b.UsageErrorf("invalid --join: no seed")
	}
	for _, seed := range seeds {
		if _, err := membership.ParseSeed(seed); err != nil {
			return nil, b.UsageErrorf("invalid --join: %v", err)
		}
	}
	if err := b.loadCA(); err != nil {
		return nil, err
	}
	authorities, err := certs.ReadCertificates(b.path(caName + ".pem"))
	if err != nil {
		return nil, err
	}
	// Encode the parsed certificates instead of copying the file, which may also contain a private
	// key.
	common := &clusterFiles{seeds: seeds, caCert: certs.Encode(authorities...)}
	if common.gossipKey, err = textfile.Read(b.path(gossipKeyFile)); err != nil {
		return nil, err
	}
	if _, err := membership.ParseKey(string(common.gossipKey)); err != nil {
		return nil, fmt.Errorf("%s: %w", b.path(gossipKeyFile), err)
	}
	if common.rules, err = textfile.Read(b.path(accessFile)); err != nil {
		return nil, err
	}
	if _, err := access.Parse(common.rules); err != nil {
		return nil, fmt.Errorf("%s: %w", b.path(accessFile), err)
	}
	return common, nil
}

// adminEnv returns a shell script that selects the cluster and the administrator's certificate.
func adminEnv(dir string, endpoints []string) []byte {
	script := []byte("# Load this file with the shell's \".\" command to use the cluster as admin.\n")
	for _, v := range [][2]string{
		{"LOCKD_ENDPOINTS", strings.Join(endpoints, ",")},
		{"LOCKD_CACERT", filepath.Join(dir, caName+".pem")},
		{"LOCKD_CERT", filepath.Join(dir, adminName+".pem")},
		{"LOCKD_KEY", filepath.Join(dir, adminName+".key")},
	} {
		script = fmt.Appendf(script, "export %s='%s'\n", v[0], strings.ReplaceAll(v[1], "'", `'\''`))
	}
	return script
}

// Paths, user and file mode that the packaged systemd unit uses.
const (
	configDir   = "/etc/lockd"
	unitDataDir = "/var/lib/lockd"
	auditLog    = "/var/log/lockd/audit.log"
	serviceUser = "lockd"

	groupReadableMode = 0o640
)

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

// nodeArchive returns a tar archive of a node's configuration directory. The archive records the
// owner of each file by name, so extracting it as root makes the keys readable by the service user
// only. It contains no entry for the directory itself, so extracting it does not change the
// directory's permissions.
func nodeArchive(node setupNode, cluster string, issued *certs.Issued, common *clusterFiles) ([]byte, error) {
	const dir = configDir + "/"
	settings := nodeConfig{
		Name: node.name, ClusterName: cluster, DataDir: unitDataDir,
		ListenClient: node.address(lockd.DefaultListenClient), ListenRaft: node.address(lockd.DefaultListenRaft),
		ListenGossip: node.address(lockd.DefaultListenGossip), ListenHTTP: node.address(lockd.DefaultListenHTTP),
		Join: common.seeds, GossipKeyFile: dir + gossipKeyFile,
		TLSCert: dir + "node.pem", TLSKey: dir + "node.key", TLSCA: dir + "ca.pem", TLSClientCA: dir + "ca.pem",
		AccessFile: dir + accessFile, NoLoopbackTrust: true, Audit: auditLog,
	}
	var permit []certfile.File
	if common.permit != nil {
		settings.BootstrapFile = dir + bootstrapFile
		// The service user owns secret files, so it can mark this one as used.
		permit = append(permit, certfile.File{Path: bootstrapFile, Data: common.permit, Secret: true})
	}
	cfg, err := yaml.Marshal(settings)
	if err != nil {
		return nil, err
	}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, f := range append([]certfile.File{
		{Path: "lockd.env", Data: fmt.Appendf(nil, "LOCKD_CONFIG=%slockd.yaml\n", dir)},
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
