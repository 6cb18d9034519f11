package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/urfave/cli/v2"
)

func endWaitCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "end-wait", Usage: "End the embargo after a restore or recovery",
		UsageText: "lockd cluster end-wait [flags]",
		Description: `A restored or recovered cluster grants no locks until those of the old cluster
have expired. This command ends that embargo immediately. Run it only if no
client still relies on a lock or lease of the old cluster. It requires cluster
version 5, and has no effect if there is no embargo.

Examples:
lockd cluster end-wait`,
		Flags: []cli.Flag{httpFlag()},
		Action: p.action(func(ctx context.Context, c *cmdContext) error {
			if _, err := c.args(); err != nil {
				return err
			}
			result, err := c.change(ctx, toChange, "end the wait", "/cluster/end-wait", struct{}{})
			if e, ok := errors.AsType[*responseError](err); ok && e.status == http.StatusNotFound {
				err = fmt.Errorf("%s runs a release that cannot end the wait: "+
					"upgrade all nodes, or restore a snapshot with --no-wait", c.target)
			}
			return c.printResult(result, err)
		}),
	}
}
