package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/lockd/lockd/bench/internal/rig"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := compare(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "failover:", err)
		stop()
		os.Exit(1)
	}
}

// compare runs the comparison and prints the report. It returns an error if lockd violates a
// guarantee. A missed latency target is only marked in the report.
func compare(ctx context.Context, args []string) error {
	p, err := parse(args)
	if err != nil {
		return err
	}
	host := rig.ThisHost(comparedModules...)
	scenarios, err := p.run(ctx, os.Stderr)
	if len(scenarios) > 0 {
		r := report{host: host, kills: p.kills, scenarios: scenarios}
		r.print(os.Stdout)
		err = errors.Join(err, r.check())
	}
	return err
}

func parse(args []string) (p plan, err error) {
	flags := flag.NewFlagSet("failover", flag.ContinueOnError)
	systemNames := flags.String("systems", "", "comma-separated systems to compare (default all)")
	faultNames := flags.String("faults", "", "comma-separated faults: kill, stop, cut (default all)")
	flags.IntVar(&p.kills, "kills", 50, "number of leader failures per fault and system")
	flags.StringVar(&p.dir, "dir", "", "parent directory for node data (default: system temp directory)")
	flags.StringVar(&p.logDir, "log", "", "directory for node logs (default: discard logs)")
	flags.Uint64Var(&p.seed, "seed", 1, "random seed for the simulated network")
	flags.DurationVar(&p.freeze, "freeze", 0, "freeze the disks for this `duration` instead of failing the leader")
	if err := flags.Parse(args); err != nil {
		return p, err
	}
	if p.kills < 1 {
		return p, errors.New("-kills must be at least 1")
	}
	if p.freeze < 0 || (p.freeze > 0 && *faultNames != "") {
		return p, errors.New("-freeze must be positive, and cannot be combined with -faults")
	}
	if p.systems, err = selectByName(*systemNames, systems, func(s system) string { return s.name }); err != nil {
		return p, err
	}
	p.faults, err = selectByName(*faultNames, faults, func(f fault) string { return f.name })
	return p, err
}
