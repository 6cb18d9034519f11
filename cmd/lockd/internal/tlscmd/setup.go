package tlscmd

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"github.com/lockd/lockd/cmd/lockd/internal/certfile"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/platform/textfile"
	"github.com/lockd/lockd/internal/protocol/textvalue"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

const setupHelp = `Generates the files for a cluster with mutual TLS (mTLS), gossip encryption,
access rules and an audit log, and prints the commands that start it. It writes
only local files: a CA, a client certificate and a web UI credential for the
identity "admin", and an archive NAME.tar with each node's /etc/lockd. A node on
a loopback address also gets NAME.yaml, which "lockd serve --config" runs.

The files create a cluster only once, and only within an hour, so that a copy
cannot create a second cluster later. If you start the nodes after that time,
run "lockd cluster init" on one of them.

IP is the address that the node listens on. Each HOST is an additional DNS name
or IP address for its certificate. With --join, the nodes are added to a running
cluster, using the CA, gossip.key and access.yaml in --dir.

If --dir contains settings.yaml, every node also gets the settings in that file.

Examples:
lockd setup n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3
lockd setup --join 10.0.0.1,10.0.0.2,10.0.0.3 n4=10.0.0.4
lockd setup --dir demo n1=127.0.0.11 n2=127.0.0.12 n3=127.0.0.13`

// Names of the files that "lockd setup" writes for the whole cluster.
const (
	adminName     = "admin"
	gossipKeyFile = "gossip.key"
	accessFile    = "access.yaml"
	bootstrapFile = "bootstrap.json"
)

// settingsFile is the operator's optional file of settings for every node.
const settingsFile = "settings.yaml"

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

	settings *yaml.Node // the mapping in settingsFile; nil if there are no settings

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
	if common.settings, err = readSharedSettings(b.path(settingsFile)); err != nil {
		return err
	}
	for _, node := range nodes {
		if err := b.addNodeFiles(node, common); err != nil {
			return err
		}
	}
	if common.credential != nil { // last, so that the other files keep their positions in the JSON output
		b.files = append(b.files, certfile.File{
			Path: b.path(adminName + ".credential"), Kind: "credential", Secret: true, Data: common.credential,
		})
	}
	if err := b.commit(); err != nil {
		return err
	}
	b.printStartCommands(nodes, common)
	if common.credential != nil {
		b.printClientCommands(nodes)
	}
	return nil
}

// printCommand prints a command to standard error, without a prefix, so that it can be pasted.
func (b *certBatch) printCommand(format string, args ...any) {
	if !b.Quiet {
		fmt.Fprintln(b.Stderr, "  "+output.Sanitize(fmt.Sprintf(format, args...)))
	}
}

// shellPath returns the path of a generated file as a shell word. A relative path starts with a
// dot, because the shell's "." command searches PATH for a bare name.
func (b *certBatch) shellPath(name string) string {
	path := b.path(name)
	if filepath.IsLocal(path) {
		path = "./" + path
	}
	return textvalue.ShellQuote(path)
}

func (b *certBatch) printStartCommands(nodes []setupNode, common *clusterFiles) {
	switch {
	case common.permit != nil:
		b.Infof("start the nodes within an hour:")
	case common.settings == nil:
		b.Infof("if you added settings to the running nodes, put them in %s and repeat this command with --force",
			b.path(settingsFile))
		b.Infof("otherwise, start the new nodes:")
	default:
		b.Infof("start the new nodes:")
	}
	for _, node := range nodes {
		if node.ip.IsLoopback() {
			b.printCommand("lockd serve --config %s 2> %s &",
				b.shellPath(node.name+".yaml"), b.shellPath(node.name+".log"))
			continue
		}
		b.printCommand("ssh %s 'tar -xf - -C %s && systemctl enable --now lockd' < %s",
			textvalue.ShellQuote("root@"+node.ip.String()), configDir, b.shellPath(node.name+".tar"))
	}
}

func (b *certBatch) printClientCommands(nodes []setupNode) {
	b.Infof("then acquire a lock as %s:", adminName)
	b.printCommand(". %s", b.shellPath(adminName+".env"))
	b.printCommand("lockd --timeout 30s lock jobs/first -- echo locked")
	b.Infof("%s.env sets what every client needs: LOCKD_ENDPOINTS=%s, LOCKD_CACERT, LOCKD_CERT and LOCKD_KEY",
		adminName, endpointsOf(nodes))
	b.Infof(`give each application a certificate from "lockd tls client", and a rule in %s`, b.path(accessFile))
}

// endpointsOf returns the client addresses of the nodes, separated by commas.
func endpointsOf(nodes []setupNode) string {
	var endpoints []string
	for _, node := range nodes {
		endpoints = append(endpoints, node.address(lockd.DefaultListenClient))
	}
	return strings.Join(endpoints, ",")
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
	for _, node := range nodes {
		common.seeds = append(common.seeds, node.address(lockd.DefaultListenGossip))
	}
	dir, err := filepath.Abs(b.dir)
	if err != nil {
		return nil, err
	}
	b.files = append(b.files,
		certfile.File{Path: b.path(gossipKeyFile), Kind: "gossip key", Secret: true, Data: common.gossipKey},
		certfile.File{Path: b.path(accessFile), Kind: "access rules", Data: common.rules},
		certfile.File{Path: b.path(adminName + ".env"), Kind: "shell variables", Data: adminEnv(dir, nodes)})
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
func adminEnv(dir string, nodes []setupNode) []byte {
	script := []byte("# Load this file with the shell's \".\" command to use the cluster as admin.\n")
	for _, v := range [][2]string{
		{"LOCKD_ENDPOINTS", endpointsOf(nodes)},
		{"LOCKD_CACERT", filepath.Join(dir, caName+".pem")},
		{"LOCKD_CERT", filepath.Join(dir, adminName+".pem")},
		{"LOCKD_KEY", filepath.Join(dir, adminName+".key")},
	} {
		script = fmt.Appendf(script, "export %s=%s\n", v[0], textvalue.ShellQuote(v[1]))
	}
	return script
}
