package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	run := compare
	if os.Getenv(childEnv) != "" {
		run = func(ctx context.Context, _ []string) error { return childMain(ctx, os.Stdin, os.Stdout) }
	}
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		stop()
		os.Exit(1)
	}
}

// compare parses the flags, runs the comparison, and prints the report.
func compare(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	var p plan
	names := flags.String("systems", "", "comma-separated systems to compare (default all)")
	proposers := flags.String("proposers", "1,64,1024", "comma-separated proposer counts")
	flags.IntVar(&p.rounds, "rounds", 3, "number of times to repeat each measurement")
	flags.DurationVar(&p.warmup, "warmup", time.Second, "warm-up time before each measurement")
	seconds := flags.Float64("seconds", 3, "length of the measurement window in seconds")
	flags.DurationVar(&p.idleTimeout, "patience", 0, "maximum wait for an idle machine before each measurement")
	flags.StringVar(&p.dir, "dir", "", "parent directory for node data (default: system temp directory)")
	jsonFile := flags.String("json", "", "write all results to this file as JSON")
	flags.StringVar(&p.profileDir, "profile", "", "write profiles of lockd to this directory")
	flags.StringVar(&p.profileKind, "profilekind", "cpu", "profile type: cpu, block, mutex, allocs or trace")
	if err := flags.Parse(args); err != nil {
		return err
	}
	var err error
	if p.systems, err = parseSystems(*names); err != nil {
		return err
	}
	if p.proposers, err = parseCounts(*proposers); err != nil {
		return err
	}
	p.window = time.Duration(*seconds * float64(time.Second))
	if p.profileDir != "" {
		if err := os.MkdirAll(p.profileDir, 0o755); err != nil {
			return err
		}
	}
	host := rig.ThisHost(comparedModules...)
	all, err := p.run(ctx, os.Stderr)
	if err != nil {
		return err
	}
	r := report{Host: host, Rounds: p.rounds, Window: p.window, Measurements: all}
	r.print(os.Stdout)
	if *jsonFile == "" {
		return nil
	}
	b, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(*jsonFile, append(b, '\n'), 0o644)
}

func parseCounts(list string) (counts []int, err error) {
	for s := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(s)
		if err != nil || n < 1 || n > 1<<16 {
			return nil, fmt.Errorf("invalid proposer count %q", s)
		}
		counts = append(counts, n)
	}
	return counts, nil
}
