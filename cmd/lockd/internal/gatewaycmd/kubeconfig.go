package gatewaycmd

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/internal/gateway/kubernetes"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/internal/platform/textfile"
)

func kubeconfigCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "kubeconfig", Usage: "Print a kubeconfig for Kubernetes Lease clients",
		UsageText: "lockd gateway kubeconfig [flags]",
		Description: `Prints a kubeconfig that directs a Kubernetes client to a gateway. The command
does not contact the gateway.

The output contains no secrets. It refers to files by absolute path, and the
files need to exist only where the client runs. Kubernetes clients send
credentials only over TLS, so --token-file requires an https server.

Examples:
lockd gateway kubeconfig > lockd.kubeconfig
lockd gateway kubeconfig --server https://locks.example.org:7443 \
--certificate-authority ca.pem --token-file billing.credential`,
		Flags: []cli.Flag{
			&cli.StringFlag{
				Name: "server", Usage: "`URL` of the gateway's Kubernetes listener",
				DefaultText: "the address of --listen-kubernetes, or http://127.0.0.1:" + defaultKubernetesPort,
			},
			&cli.StringFlag{Name: "namespace", Aliases: []string{"n"}, Usage: "Default `NAMESPACE` for Leases"},
			&cli.StringFlag{Name: "certificate-authority", Usage: "CA `FILE` for verifying the gateway (PEM)"},
			&cli.StringFlag{
				Name:  "tls-server-name",
				Usage: "Verify the gateway's certificate against `NAME` instead of the host name",
			},
			&cli.StringFlag{Name: "token-file", Usage: "Authenticate with the lockd credential in `FILE`"},
			&cli.StringFlag{Name: "client-certificate", Usage: "Client certificate `FILE` for mTLS (PEM)"},
			&cli.StringFlag{Name: "client-key", Usage: "Client private key `FILE` for mTLS (PEM)"},
		},
		Action: p.Action(runKubeconfig),
	}
}

func runKubeconfig(_ context.Context, c *command.Context) (err error) {
	if _, err := c.Args(); err != nil {
		return err
	}
	if err := checkKubeconfigFlags(c); err != nil {
		return err
	}
	o := kubernetes.KubeconfigOptions{
		Namespace: c.Flags.String("namespace"), TLSServerName: c.Flags.String("tls-server-name"),
	}
	if o.Server, err = kubeconfigServer(c); err != nil {
		return err
	}
	for _, file := range []struct {
		flag string
		path *string
	}{
		{"certificate-authority", &o.CAFile},
		{"token-file", &o.TokenFile},
		{"client-certificate", &o.CertFile},
		{"client-key", &o.KeyFile},
	} {
		path := c.Flags.String(file.flag)
		if path == "" {
			continue
		}
		if !textfile.IsRegular(path) {
			c.Warnf("--%s: %s is not a file on this host", file.flag, path)
		}
		// A client resolves a relative path against the directory of the kubeconfig.
		if *file.path, err = filepath.Abs(path); err != nil {
			return err
		}
	}
	text, err := kubernetes.Kubeconfig(o)
	if err != nil {
		return c.UsageErrorf("%v", err)
	}
	_, err = c.Stdout.Write(text)
	return err
}

// kubeconfigEquivalents maps a flag of "lockd" or "lockd gateway" to the flag of "lockd gateway
// kubeconfig" that it is mistaken for.
var kubeconfigEquivalents = map[string]string{
	"endpoints": "server", "tls": "server https://HOST:PORT", "cacert": "certificate-authority",
	"server-name": "tls-server-name", "credential-file": "token-file", "cert": "client-certificate",
	"key": "client-key", "tls-key": "client-key", "tls-client-ca": "certificate-authority",
}

// checkKubeconfigFlags rejects the flags of parent commands that the kubeconfig would not reflect.
func checkKubeconfigFlags(c *command.Context) error {
	for _, name := range slices.Sorted(slices.Values(c.Line.FlagNames())) {
		switch equivalent := kubeconfigEquivalents[name]; {
		case equivalent != "":
			return c.UsageErrorf("--%s does not apply to a kubeconfig; use --%s", name, equivalent)
		case (name == "listen-kubernetes" || name == "tls-cert") && !c.Flags.IsSet("server"):
		case name == "quiet", name == "verbose":
		case cmdline.Lookup(c.Line.Last().Flags, name) == nil:
			return c.UsageErrorf("--%s has no effect on this command; omit it", name)
		}
	}
	return nil
}

// kubeconfigServer returns the URL of the gateway. The default is the gateway that the flags or
// variables of "lockd gateway" describe.
func kubeconfigServer(c *command.Context) (string, error) {
	server := strings.TrimSpace(c.Flags.String("server"))
	if strings.Contains(server, "://") {
		return server, nil
	}
	tlsFlags := []string{"certificate-authority", "tls-server-name", "client-certificate"}
	usesTLS := slices.ContainsFunc(tlsFlags, c.IsEnabled)
	address, _, err := cmdline.ParseListenAddress(server, defaultKubernetesPort)
	switch {
	case err != nil:
		return "", c.UsageErrorf("--server: %v", err)
	case server == "":
		if address, err = listenAddress(c, listenerKubernetes); err != nil {
			return "", err
		}
		address = netaddr.Dialable(cmp.Or(address, ":"+defaultKubernetesPort))
		usesTLS = usesTLS || c.IsEnabled("tls-cert")
	}
	switch {
	case netaddr.Port(address) == "0" || address == "":
		return "", c.UsageErrorf("the gateway's address is unknown; use --server URL")
	case usesTLS:
		return "https://" + address, nil
	}
	return "http://" + address, nil
}
