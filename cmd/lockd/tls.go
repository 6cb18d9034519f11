package main

import (
	"context"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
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
These commands only read and write local files. Private keys are ECDSA P-256,
with file mode 0600. To create all files for a new cluster, use lockd setup.

Examples:
lockd tls ca
lockd tls node n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3
lockd tls client billing
lockd tls renew n1.pem billing.pem`

const tlsCAHelp = `Writes ca.pem and ca.key. An existing CA is never replaced. Nodes and clients
need only ca.pem. Keep ca.key off the nodes: it can issue any certificate.

Examples:
lockd tls ca
lockd tls ca --cluster-name prod --days 3650 --dir prod`

const tlsNodeHelp = `Writes NAME.pem and NAME.key for each node. HOST is a DNS name or IP address
that clients connect to. Each certificate is also valid for NAME, localhost,
127.0.0.1, ::1 and node.CLUSTER.lockd, which authenticates it to other nodes.
A node's key gives full control of the cluster. Never give it to a client.

Examples:
lockd tls node n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3
lockd tls node n4=10.0.0.4,n4.example.com --host locks.example.com`

const tlsClientHelp = `Writes NAME.pem and NAME.key for each client. NAME is the certificate's common
name; list it under "certificates" in the access file. A client certificate
cannot be used as a node certificate.

Examples:
lockd tls client billing oncall
lockd tls client ci --days 30`

const tlsRenewHelp = `Replaces each certificate FILE with one that has the same key and names and a
new expiration date. FILE may have expired, and may be the CA's certificate.
To change the key or the names, use lockd tls node or client with --force.

Examples:
lockd tls renew n1.pem n2.pem n3.pem
lockd tls renew ca.pem`

func (p *program) tlsCommand() *cli.Command {
	const certDays = "365"
	withCAFlags := func(flags ...cli.Flag) []cli.Flag {
		return append(flags, dirFlag(),
			&cli.StringFlag{Name: "ca", Usage: "CA certificate `FILE`; by default ca.pem in --dir"},
			&cli.StringFlag{Name: "ca-key", Usage: "CA private key `FILE`; by default ca.key next to --ca"})
	}
	return &cli.Command{
		Name:        "tls",
		Category:    groupCluster,
		Usage:       "Create a CA and certificates for mTLS",
		UsageText:   "lockd tls COMMAND",
		Description: tlsHelp,
		Subcommands: []*cli.Command{
			{
				Name: "ca", Usage: "Create a certificate authority", UsageText: "lockd tls ca [flags]",
				Description: tlsCAHelp, Action: p.action(runTLSCA),
				Flags: []cli.Flag{clusterNameFlag("lockd"), daysFlag("1825"), dirFlag()},
			},
			{
				Name: "node", Usage: "Create node certificates", UsageText: "lockd tls node [flags] NAME[=HOST,...]...",
				Description: tlsNodeHelp, Action: p.action(runTLSNode),
				Flags: withCAFlags(hostFlag(), clusterNameFlag("the CA's cluster"), daysFlag(certDays), forceFlag()),
			},
			{
				Name: "client", Usage: "Create client certificates", UsageText: "lockd tls client [flags] NAME...",
				Description: tlsClientHelp, Action: p.action(runTLSClient),
				Flags: withCAFlags(daysFlag(certDays), forceFlag()),
			},
			{
				Name: "renew", Usage: "Renew certificates", UsageText: "lockd tls renew [flags] FILE...",
				Description: tlsRenewHelp, Action: p.action(runTLSRenew),
				Flags: withCAFlags(daysFlag(certDays + ", or 1825 for a CA")),
			},
		},
	}
}

func dirFlag() cli.Flag {
	return &cli.StringFlag{Name: "dir", Value: ".", Usage: "`DIRECTORY` for the CA and new files"}
}

func daysFlag(defaultText string) cli.Flag {
	return &cli.StringFlag{Name: "days", Usage: "Validity in `DAYS`; by default " + defaultText}
}

func clusterNameFlag(defaultText string) cli.Flag {
	return &cli.StringFlag{
		Name: "cluster-name", EnvVars: []string{"LOCKD_CLUSTER_NAME"},
		Usage: "Cluster `NAME`; by default " + defaultText,
	}
}

func hostFlag() cli.Flag {
	return &cli.StringSliceFlag{Name: "host", Usage: "Additional DNS names or IP addresses for every node, `HOST`,..."}
}

func forceFlag() cli.Flag {
	return &cli.BoolFlag{Name: "force", Usage: "Overwrite existing certificates and keys"}
}

func runTLSCA(_ context.Context, c *cmdContext) error {
	if _, err := c.args(); err != nil {
		return err
	}
	b, err := c.newCertBatch()
	if err != nil {
		return err
	}
	if err := b.createCA(b.expiry(defaultCADays)); err != nil {
		return err
	}
	return b.commit()
}

func runTLSNode(_ context.Context, c *cmdContext) error {
	return c.issueEach("NAME", func(b *certBatch, arg string) error {
		_, err := b.addNode(parseNodeSpec(arg))
		return err
	})
}

func runTLSClient(_ context.Context, c *cmdContext) error {
	return c.issueEach("NAME", (*certBatch).addClient)
}

func runTLSRenew(_ context.Context, c *cmdContext) error {
	return c.issueEach("FILE", (*certBatch).renew)
}

// issueEach loads the CA, calls add for each argument, and writes the resulting files.
func (c *cmdContext) issueEach(argName string, add func(b *certBatch, arg string) error) error {
	args, err := c.argList(argName)
	if err != nil {
		return err
	}
	b, err := c.newCertBatch()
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

// argList returns the arguments of a command that takes one or more of the same kind.
func (c *cmdContext) argList(name string) ([]string, error) {
	args := slices.DeleteFunc(c.flags.Args().Slice(), func(arg string) bool { return arg == "--" })
	if len(args) == 0 {
		return nil, c.usageErrorf("missing %s", name)
	}
	for _, arg := range args {
		if strings.IndexAny(arg, "–—") == 0 {
			return nil, c.unexpectedArg(arg, "")
		}
	}
	return args, nil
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
	return nodeSpec{name: name, hosts: strings.Split(hosts, ",")}
}
