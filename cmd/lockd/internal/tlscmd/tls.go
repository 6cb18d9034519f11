package tlscmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/certfile"
	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/protocol/textvalue"
	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/lockd"
)

// Validity periods in days.
const (
	defaultCADays   = 1825
	defaultCertDays = 365
	maxDays         = 36500
)

// caName is the base name of the CA's files.
const caName = "ca"

const tlsHelp = `Creates a certificate authority (CA) and certificates for mutual TLS (mTLS).
Except for "check", these commands only read and write local files. Private keys
are ECDSA P-256, in unencrypted PKCS #8 files with mode 0600. To create all
files for a new cluster, use lockd setup.

A certificate is valid from one hour before its creation, to tolerate clock
skew, and expires no later than its CA. If one of several certificates fails,
the command writes no files.

Examples:
lockd tls ca
lockd tls node n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3
lockd tls client billing
lockd tls renew n1.pem billing.pem`

const tlsCAHelp = `Writes ca.pem and ca.key. An existing CA is never replaced. Nodes and clients
need only ca.pem. Keep ca.key off the nodes: it can issue any node or client
certificate. It cannot sign intermediate CAs.

Examples:
lockd tls ca
lockd tls ca --cluster-name prod --days 3650 --dir prod`

const tlsNodeHelp = `Writes NAME.pem and NAME.key for each node. HOST is a DNS name or IP address
that clients connect to. Each certificate is also valid for NAME, localhost,
127.0.0.1, ::1 and node.CLUSTER.lockd. Nodes use the last of these names to
authenticate each other.

A node's key gives full control of the cluster. Never give it to a client.

Examples:
lockd tls node n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3
lockd tls node n4=10.0.0.4,n4.example.com --host locks.example.com`

const tlsClientHelp = `Writes NAME.pem and NAME.key for each client. NAME is the certificate's common
name; list it under "certificates" in the access file. A client certificate has
no subject alternative names and cannot be used as a node certificate.

Examples:
lockd tls client billing oncall
lockd tls client ci --days 30`

const tlsRenewHelp = `Replaces each certificate FILE with a certificate that has a new expiration
date. The key and the names do not change. You can also renew an expired
certificate or the CA's certificate. To change the key or the names, run "lockd
tls node --force" or "lockd tls client --force".

Examples:
lockd tls renew n1.pem n2.pem n3.pem
lockd tls renew ca.pem`

// TLS returns the command "lockd tls".
func TLS(p *command.Program) *cli.Command {
	const certDays = "365"
	withCAFlags := func(flags ...cli.Flag) []cli.Flag {
		return append(flags, dirFlag(),
			&cli.StringFlag{Name: "ca", Usage: "CA certificate `FILE`", DefaultText: "ca.pem in --dir"},
			&cli.StringFlag{
				Name: "ca-key", Usage: "CA private key `FILE`", DefaultText: "ca.key in the directory of --ca",
			})
	}
	return &cli.Command{
		Name:        "tls",
		Category:    command.GroupCluster,
		Usage:       "Create a CA and certificates for mTLS",
		UsageText:   "lockd tls COMMAND",
		Description: tlsHelp,
		Subcommands: []*cli.Command{
			{
				Name: "ca", Usage: "Create a certificate authority", UsageText: "lockd tls ca [flags]",
				Description: tlsCAHelp, Action: p.Action(runTLSCA),
				Flags: []cli.Flag{clusterNameFlag("lockd"), daysFlag("1825"), dirFlag()},
			},
			{
				Name: "node", Usage: "Create node certificates", UsageText: "lockd tls node [flags] NAME[=HOST,...]...",
				Description: tlsNodeHelp, Action: p.Action(runTLSNode),
				Flags: withCAFlags(hostFlag(), clusterNameFlag("the CA's cluster"), daysFlag(certDays), forceFlag()),
			},
			{
				Name: "client", Usage: "Create client certificates", UsageText: "lockd tls client [flags] NAME...",
				Description: tlsClientHelp, Action: p.Action(runTLSClient),
				Flags: withCAFlags(daysFlag(certDays), forceFlag()),
			},
			{
				Name: "renew", Usage: "Renew certificates", UsageText: "lockd tls renew [flags] FILE...",
				Description: tlsRenewHelp, Action: p.Action(runTLSRenew),
				Flags: withCAFlags(daysFlag(certDays + ", or 1825 for a CA")),
			},
			{
				Name: "check", Usage: "Verify the certificates and CAs that nodes or gateways use",
				UsageText: "lockd tls check [flags] [FILE...]", Description: tlsCheckHelp,
				Action: p.Action(runTLSCheck),
			},
		},
	}
}

func dirFlag() cli.Flag {
	return &cli.StringFlag{
		Name:  "dir",
		Value: ".",
		Usage: "`DIRECTORY` that holds the CA's files and the generated files",
	}
}

func daysFlag(defaultText string) cli.Flag {
	return &cli.StringFlag{Name: "days", Usage: "Number of `DAYS` until expiration", DefaultText: defaultText}
}

func clusterNameFlag(defaultText string) cli.Flag {
	return &cli.StringFlag{
		Name: "cluster-name", EnvVars: []string{"LOCKD_CLUSTER_NAME"},
		Usage: "`NAME` of the cluster", DefaultText: defaultText,
	}
}

func hostFlag() cli.Flag {
	return &cli.StringSliceFlag{Name: "host", Usage: "Additional DNS names or IP addresses for every node, `HOST`,..."}
}

func forceFlag() cli.Flag {
	return &cli.BoolFlag{Name: "force", Usage: "Overwrite existing certificates and keys"}
}

func runTLSCA(_ context.Context, c *command.Context) error {
	if _, err := c.Args(); err != nil {
		return err
	}
	b, err := newCertBatch(c)
	if err != nil {
		return err
	}
	if err := b.createCA(b.expiry(defaultCADays)); err != nil {
		return err
	}
	b.warnIfOtherCluster()
	return b.commit()
}

// warnIfOtherCluster warns if a new CA gets the default cluster name although the CA in the current
// directory, which it probably replaces, has another.
func (b *certBatch) warnIfOtherCluster() {
	const file = caName + ".pem"
	old, err := certs.ReadCertificates(file)
	if err != nil || b.IsEnabled("cluster-name") {
		return
	}
	if name := certs.ClusterOf(old[0]); name != "" && name != b.cluster() {
		b.Warnf("the new CA is for the cluster %q, but %s is for %q; a replacement needs --cluster-name %[3]s",
			b.cluster(), file, name)
	}
}

func runTLSNode(_ context.Context, c *command.Context) error {
	return issueEach(c, "NAME", func(b *certBatch, arg string) error {
		_, err := b.addNode(parseNodeSpec(arg))
		return err
	})
}

func runTLSClient(_ context.Context, c *command.Context) error {
	return issueEach(c, "NAME", (*certBatch).addClient)
}

func runTLSRenew(_ context.Context, c *command.Context) error {
	return issueEach(c, "FILE", (*certBatch).renew)
}

// issueEach loads the CA, calls add for each argument, and writes the resulting files.
func issueEach(c *command.Context, argName string, add func(b *certBatch, arg string) error) error {
	args, err := c.ArgList(argName)
	if err != nil {
		return err
	}
	b, err := newCertBatch(c)
	if err != nil {
		return err
	}
	if err := b.loadCA(); err != nil {
		return err
	}
	for _, arg := range args {
		if err := add(b, arg); err != nil {
			return err
		}
	}
	return b.commit()
}

// nodeSpec is a NAME[=HOST,...] argument.
type nodeSpec struct {
	name  string
	hosts []string
}

func parseNodeSpec(arg string) nodeSpec {
	name, hosts, ok := strings.Cut(arg, "=")
	if !ok {
		return nodeSpec{name: name}
	}
	if list := cmdline.SplitAddresses(hosts); len(list) > 0 {
		return nodeSpec{name: name, hosts: list}
	}
	return nodeSpec{name: name, hosts: []string{""}} // rejected later, as an invalid host
}

// certBatch collects the files of one command in memory, so that no file is written if any step
// fails.
type certBatch struct {
	*command.Context
	dir       string
	days      int // 0 selects the default for each kind of certificate
	now       time.Time
	ca        *certs.Authority
	createsCA bool
	files     []certfile.File
}

// newCertBatch validates the flags that all certificate commands share.
func newCertBatch(c *command.Context) (*certBatch, error) {
	b := &certBatch{Context: c, dir: c.Flags.String("dir"), now: time.Now().UTC()}
	if b.dir == "" {
		return nil, c.UsageErrorf("--dir is empty")
	}
	if c.Flags.IsSet("days") {
		b.days = parseDays(c.Flags.String("days"))
		if b.days < 1 || b.days > maxDays {
			return nil, c.UsageErrorf("invalid --days %q: use a number from 1 to %d", c.Flags.String("days"), maxDays)
		}
	}
	return b, nil
}

// parseDays parses a number of days, or a duration such as "90d" or "8760h". It returns 0 unless
// text is a whole number of days.
func parseDays(text string) int {
	const day = 24 * time.Hour
	if textvalue.IsNumber(text) {
		text += "d"
	}
	d, err := textvalue.ParseDuration(text)
	if err != nil || d%day != 0 {
		return 0
	}
	return int(d / day)
}

func (b *certBatch) path(name string) string { return filepath.Join(b.dir, name) }

func (b *certBatch) expiry(defaultDays int) time.Time {
	return b.now.AddDate(0, 0, cmp.Or(b.days, defaultDays)).Truncate(time.Second)
}

// cluster returns the cluster name from the flag, the CA or the default, in that order.
func (b *certBatch) cluster() string {
	name := b.Flags.String("cluster-name")
	if name == "" && b.ca != nil {
		name = b.ca.Cluster()
	}
	return cmp.Or(name, lockd.DefaultClusterName)
}

// caFiles returns the paths of the CA's certificate and key.
func (b *certBatch) caFiles() (cert, key string) {
	cert = cmp.Or(b.Flags.String("ca"), b.path(caName+".pem"))
	return cert, cmp.Or(b.Flags.String("ca-key"), filepath.Join(filepath.Dir(cert), caName+".key"))
}

func (b *certBatch) loadCA() (err error) {
	b.ca, err = certs.LoadAuthority(b.caFiles())
	if errors.Is(err, fs.ErrNotExist) {
		return &exit.Error{
			Code: exit.Failure, Err: fmt.Errorf("load CA: %w", err),
			Hint: "use --dir to select the directory of the CA, or create a CA with: lockd tls ca",
		}
	}
	return err
}

func (b *certBatch) createCA(notAfter time.Time) error {
	ca, issued, err := certs.NewAuthority(b.cluster(), notAfter)
	if err != nil {
		return b.toUsageError(err)
	}
	b.ca, b.createsCA = ca, true
	b.addPair(caName, issued, false)
	return nil
}

func (b *certBatch) addNode(node nodeSpec) (*certs.Issued, error) {
	hosts := slices.Concat(node.hosts, cmdline.SplitAddresses(b.Flags.StringSlice("host")...))
	issued, err := b.ca.IssueNode(b.cluster(), node.name, hosts, b.expiry(defaultCertDays))
	if err != nil {
		return nil, b.toUsageError(err)
	}
	for _, host := range issued.Certificate.DNSNames {
		if strings.Contains(host, "_") && host != certs.NodeName(b.cluster()) {
			b.Warnf("Java's SSLContext rejects the host name %s because of its underscore; programs that use one "+
				"must connect to an IP address or another name of the certificate", host)
		}
	}
	return issued, b.addLeaf(node.name, issued)
}

func (b *certBatch) addClient(name string) error {
	issued, err := b.ca.IssueClient(name, b.expiry(defaultCertDays))
	if err != nil {
		return b.toUsageError(err)
	}
	return b.addLeaf(name, issued)
}

// addLeaf adds the certificate and key of a node or client. Even with --force, it never replaces
// the CA or the gossip key, and never replaces a node certificate with a client certificate or vice
// versa.
func (b *certBatch) addLeaf(name string, issued *certs.Issued) error {
	if strings.EqualFold(name, caName) || strings.EqualFold(name+".key", gossipKeyFile) {
		return b.UsageErrorf("invalid name %q: the file name %s.key is reserved", name, name)
	}
	path := b.path(name + ".pem")
	if old, err := certs.ReadCertificates(path); err == nil &&
		certfile.Kind(old[0]) != certfile.Kind(issued.Certificate) {
		return b.UsageErrorf("%s is a %s; choose another name", path, certfile.Kind(old[0]))
	}
	if _, caKey := b.caFiles(); certfile.IsSamePath(caKey, b.path(name+".key")) {
		return b.UsageErrorf("%s is the key of the CA; choose another name", caKey)
	}
	b.warnIfShortened(path, issued, defaultCertDays)
	b.addPair(name, issued, b.Flags.Bool("force"))
	return nil
}

func (b *certBatch) addPair(name string, issued *certs.Issued, replace bool) {
	b.files = append(b.files,
		certfile.FromCertificate(b.path(name+".pem"), issued, replace),
		certfile.File{
			Path: b.path(name + ".key"), Kind: "private key", Secret: true, Data: issued.KeyPEM, Replace: replace,
		})
}

// renew adds a replacement for the first certificate in a file.
func (b *certBatch) renew(file string) error {
	old, err := certs.ReadCertificates(file)
	if err != nil {
		return err
	}
	days := defaultCertDays
	if old[0].IsCA {
		days = defaultCADays
	}
	issued, err := b.ca.Renew(old[0], b.expiry(days))
	if err != nil {
		return fmt.Errorf("renew %s: %w", file, err)
	}
	b.warnIfShortened(file, issued, days)
	renewed := certfile.FromCertificate(file, issued, true)
	if renewed.Data, err = certs.ReplaceFirst(file, issued.Certificate); err != nil {
		return err
	}
	renewed.Secret = bytes.Contains(renewed.Data, []byte("PRIVATE KEY"))
	b.files = append(b.files, renewed)
	return nil
}

func (b *certBatch) warnIfShortened(file string, issued *certs.Issued, defaultDays int) {
	if notAfter := issued.Certificate.NotAfter; notAfter.Before(b.expiry(defaultDays)) {
		b.Infof("%s expires earlier than requested, on %s, because the CA expires then",
			file, notAfter.Format(time.DateOnly))
	}
}

// toUsageError converts an error about an invalid name or host to a usage error. It returns other
// errors unchanged.
func (b *certBatch) toUsageError(err error) error {
	if errors.Is(err, certs.ErrInvalid) {
		return b.UsageErrorf("%v", err)
	}
	return err
}

// commit writes the files and lists them on standard output.
func (b *certBatch) commit() error {
	if err := certfile.WriteAll(b.files); errors.Is(err, fs.ErrExist) {
		hint := "no files were written; use --force to replace the existing ones"
		switch {
		case b.createsCA && b.Flags.Command.Name == "setup":
			hint = "no files were written; to add nodes to the existing cluster, pass --join with the addresses " +
				"of its nodes\nto create another cluster with a new CA, use another --dir"
		case b.createsCA:
			hint = "no files were written; use another --dir for a new CA"
		}
		return &exit.Error{Code: exit.Failure, Err: err, Hint: hint}
	} else if err != nil {
		return err
	}
	l := b.NewList("FILE", "CONTENT", "SECRET", "EXPIRES")
	for _, f := range b.files {
		secret, expires := "no", "-"
		if f.Secret {
			secret = "yes"
		}
		if !f.NotAfter.IsZero() {
			expires = f.NotAfter.Format(time.DateOnly)
		}
		if err := l.Add(f, f.Path, f.Kind, secret, expires); err != nil {
			return err
		}
	}
	return l.Flush()
}
