package tlscmd

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/kuberecord"
	"github.com/lockd/lockd/cmd/lockd/internal/localnode"
)

const (
	// secretsTimeout limits one attempt to create the Secrets. It is also the longest delay that an
	// unreachable API server adds to the start of a pod that has its Secret.
	secretsTimeout = 5 * time.Second
	// secretsInterval is the time between attempts, and between checks of the mounted files.
	secretsInterval = time.Second
)

// KubernetesSecrets returns the init container of the Helm chart. The command is hidden,
// because it has no use without the chart.
func KubernetesSecrets(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "kubernetes-secrets", Hidden: true, Usage: "Create the Secrets of the Helm chart",
		UsageText: "lockd kubernetes-secrets NAME [flags]",
		Description: `Creates the Secrets NAME-generated and NAME-client for the StatefulSet NAME,
unless they exist, and waits until the pod has mounted its files. With
--namespace, the command only prints new Secrets.

Examples:
lockd kubernetes-secrets lockd --namespace shop | kubectl create -f -`,
		Flags: append(config.Flags("cluster-name", "data-dir", "tls-cert", "gossip-key-file", "access-file"),
			localnode.ConfigFlag(),
			&cli.BoolFlag{Name: "gossip-only", Usage: "In a pod, create only the Secret NAME-generated-gossip"},
			&cli.StringFlag{Name: "namespace", Usage: "Print the Secrets for an installation in `NAMESPACE`"}),
		Action: p.Action(runKubernetesSecrets),
	}
}

func runKubernetesSecrets(ctx context.Context, c *command.Context) error {
	args, err := c.Args("NAME")
	if err != nil {
		return err
	}
	settings, err := localnode.From(c).LoadSettings()
	if err != nil {
		return err
	}
	installation := kuberecord.Installation{Name: args[0]}
	if settings.IsSet("cluster-name") {
		installation.ClusterName = settings.ClusterName
	}
	if c.Flags.IsSet("namespace") {
		manifest, err := installation.Manifest(c.Flags.String("namespace"))
		if err != nil {
			return c.UsageErrorf("%v", err)
		}
		return c.PrintJSON(manifest)
	}
	ensure, files := installation.EnsureSecrets, []string{settings.GossipKeyFile, settings.TLSCert, settings.AccessFile}
	if c.Flags.Bool("gossip-only") {
		ensure, files = installation.EnsureGossipSecret, []string{settings.GossipKeyFile}
	}
	if slices.Contains(files, "") {
		return c.UsageErrorf("outside a pod of the Helm chart, this command requires --namespace")
	}
	return waitForSecrets(ctx, c, files, func(ctx context.Context) error {
		return ensure(ctx, kuberecord.InCluster(), settings.DataDir)
	})
}

// waitForSecrets calls ensure until it succeeds, and blocks until the kubelet has written files.
func waitForSecrets(ctx context.Context, c *command.Context, files []string, ensure func(context.Context) error) error {
	isMissing := func(file string) bool {
		_, err := os.Stat(file)
		return err != nil
	}
	var haveSecrets bool
	var logged string
	for {
		isMounted := !slices.ContainsFunc(files, isMissing)
		status := "the Secrets exist; waiting for the kubelet to mount them"
		if !haveSecrets {
			attemptCtx, cancel := context.WithTimeout(ctx, secretsTimeout)
			err := ensure(attemptCtx)
			cancel()
			haveSecrets = err == nil
			if err != nil {
				status = err.Error()
			}
		}
		if status != logged && (!isMounted || !haveSecrets) {
			c.Infof("%s", status)
			logged = status
		}
		if isMounted { // a pod that has its files does not depend on the API server
			return nil
		}
		select {
		case <-time.After(secretsInterval):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
