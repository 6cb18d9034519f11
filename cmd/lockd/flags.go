package main

import (
	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
)

func httpFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "http", EnvVars: []string{"LOCKD_HTTP"}, Value: "127.0.0.1:" + adminclient.DefaultHTTPPort,
		Usage: "Use the node whose HTTP address is `HOST:PORT` instead of --endpoints. Add https:// to require TLS",
	}
}

// configFlag returns the --config flag for commands that read a node's settings without running it.
func configFlag() cli.Flag {
	return &cli.StringFlag{
		Name:    "config",
		EnvVars: []string{"LOCKD_CONFIG"},
		Usage:   "Node configuration `FILE` (YAML), as for lockd serve",
	}
}
