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
		Name: "end-wait", Usage: "end the wait after a restore or recovery",
		UsageText: "lockd cluster end-wait [flags]",
		Description: `A restored or recovered cluster grants nothing until the locks of the old
cluster have expired. This command ends that wait immediately. Run it only if no
client still relies on a lock or lease of the old cluster. It requires cluster
version 5, and succeeds without a change if there is no wait.

Examples:
lockd cluster end-wait`,
		Flags: []cli.Flag{httpFlag()},
		Action: p.action(func(ctx context.Context, c *call) error {
			if _, err := c.args(); err != nil {
				return err
			}
			done, err := c.change(ctx, toChange, "end the wait", "/cluster/end-wait", struct{}{})
			if e, ok := errors.AsType[*responseError](err); ok && e.status == http.StatusNotFound {
				err = fmt.Errorf("%s runs a release that cannot end the wait: "+
					"upgrade all nodes, or restore a snapshot with --no-wait", c.target)
			}
			return c.tell(done, err)
		}),
	}
}
