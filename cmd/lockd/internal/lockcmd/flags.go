package lockcmd

import (
	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

func allFlag() cli.Flag {
	return &cli.BoolFlag{
		Name: "all",
		Usage: "Accept several NAME arguments and acquire all of those locks atomically. " +
			"The locks share one fencing token",
	}
}

// waitFlags returns the flags that control queueing for a lock.
func waitFlags() []cli.Flag {
	return []cli.Flag{
		command.IdentityFlag(),
		&cli.BoolFlag{Name: "try", Aliases: []string{"n"}, Usage: "Fail immediately if the lock is not available"},
		&cli.DurationFlag{
			Name:        "wait",
			Aliases:     []string{"w"},
			Usage:       "Wait at most `DURATION` for the lock",
			DefaultText: "forever",
		},
		&cli.IntFlag{
			Name:        "priority",
			Usage:       "Set the request's priority to `N`, 0-100. Waiters with a higher priority get the lock first",
			DefaultText: "0",
		},
		&cli.IntFlag{
			Name:    "conflict-exit-code",
			Aliases: []string{"E"},
			Value:   exit.NotAcquired,
			Usage:   "Exit with `CODE` if the lock is not acquired",
		},
	}
}

// holdFlags returns the flags that configure a session and its hold.
func holdFlags() []cli.Flag {
	return []cli.Flag{
		&cli.DurationFlag{
			Name:  "ttl",
			Value: client.DefaultTTL,
			Usage: "Session TTL: the cluster frees the lock if it receives no keepalive from lockd for `DURATION`",
		},
		&cli.DurationFlag{
			Name: "grace",
			Usage: "If the connection to the cluster closes, the cluster frees the lock unless lockd " +
				"reconnects within `DURATION`. Set it below --ttl to free the lock sooner after a crash",
			DefaultText: "the TTL",
		},
		&cli.DurationFlag{
			Name:  "lock-delay",
			Usage: "If the session expires, keep the lock unavailable for `DURATION`",
		},
		&cli.DurationFlag{
			Name: "at-most",
			Usage: "After holding the lock for `DURATION`, treat it as lost: stop the command, " +
				"record the outcome \"interrupted\" and apply --lock-delay",
		},
		&cli.StringFlag{Name: "value", Usage: "Attach `TEXT` to the hold, visible to other clients"},
	}
}

// commandFlags returns the flags that control how a command is run.
func commandFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{
			Name: "command", Aliases: []string{"c"},
			Usage: "Run `STRING` with $SHELL -c, like flock(1). The fallback is /bin/sh, and Windows uses PowerShell",
		},
		&cli.BoolFlag{
			Name: "until-last",
			Usage: "Hold the lock until the last process that the command started has exited, " +
				"even a daemon, and even if the command has failed",
		},
		&cli.DurationFlag{
			Name: "stop-time",
			Usage: "If the lock is lost or the command fails, give its processes at most `DURATION` to exit after " +
				"SIGTERM, then send SIGKILL. The command starts only once the lock is valid for that long",
			DefaultText: "the shortest of 5s, a third of --ttl and a third of --grace",
		},
	}
}
