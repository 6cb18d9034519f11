package main

import "github.com/urfave/cli/v2"

func (p *program) snapshotCommand() *cli.Command {
	return &cli.Command{
		Name:        "snapshot",
		Category:    groupCluster,
		Usage:       "Back up, inspect and restore the cluster state",
		UsageText:   "lockd snapshot COMMAND",
		Description: "Examples:\nlockd snapshot save lockd.snap\nlockd snapshot inspect lockd.snap",
		Subcommands: []*cli.Command{
			saveCommand(p), inspectCommand(p), restoreCommand(p),
		},
	}
}
