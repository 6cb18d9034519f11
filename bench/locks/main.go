package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "locks:", err)
		stop()
		os.Exit(1)
	}
}

// isChild reports whether this command was started by itself, as a worker or as a node.
func isChild(args []string) bool {
	return os.Getenv(childEnv) != "" || (len(args) > 0 && args[0] == limitCommand)
}

func run(ctx context.Context, args []string) error {
	switch {
	case !isChild(args):
		return compare(ctx, args)
	case len(args) > 0:
		return runLimitNode(ctx, args[1:])
	default:
		return workerMain(ctx, os.Stdin, os.Stdout)
	}
}

var errFailed = errors.New("some trials failed")

// compare parses the flags, runs the comparison, and prints the report.
func compare(ctx context.Context, args []string) error {
	p, files, err := parse(args)
	if err != nil {
		return err
	}
	if files.growth != "" {
		return runGrowth(ctx, p, files.growth)
	}
	if files.overload != "" {
		return newOverloadBenchmark(p.quick).run(ctx, p, files.overload, os.Stdout, os.Stderr)
	}
	r := report{Host: rig.ThisHost(comparedModules...), Rounds: p.rounds, Scale: p.scale, only: p.only}
	if r.Measurements, err = p.run(ctx, os.Stderr); err != nil {
		return err
	}
	switch {
	case p.breadth:
		r.printBreadth(os.Stdout, p.systems)
	case files.chart != "":
		r.printComparisons(os.Stdout)
	default:
		r.print(os.Stdout, p.systems)
	}
	if files.json != "" {
		b, err := json.MarshalIndent(r, "", " ")
		if err != nil {
			return err
		}
		if err := os.WriteFile(files.json, append(b, '\n'), 0o644); err != nil {
			return err
		}
	}
	if files.chart != "" {
		if err := r.writeRatioChart(files.chart); err != nil {
			return fmt.Errorf("write chart %s: %w", files.chart, err)
		}
	}
	if slices.ContainsFunc(r.Measurements, func(m measurement) bool { return m.Metrics == nil }) {
		return errFailed
	}
	return nil
}

var (
	fullScale = scale{
		Warmup:     time.Second,
		Window:     5 * time.Second,
		JITWarmup:  4 * time.Second,
		JVMWarmup:  50 * time.Second, // on two CPUs, ZooKeeper's rate rises for up to 40 s
		GCWait:     3 * time.Second,
		Recovery:   4 * time.Second,
		IdleWarmup: 4 * time.Second,
		IdleWindow: 12 * time.Second, // within 2% of a multiple of lockd's keepalive intervals
		Sessions:   10_000,
		Locks:      100_000,
		Pipeline:   1000,
		Kills:      3,
		Holders:    16,
	}
	quickScale = scale{
		Warmup:     500 * time.Millisecond,
		Window:     2 * time.Second,
		JITWarmup:  time.Second,
		JVMWarmup:  5 * time.Second,
		GCWait:     time.Second,
		Recovery:   4 * time.Second,
		IdleWarmup: 2 * time.Second,
		IdleWindow: 4 * time.Second,
		Sessions:   500,
		Locks:      10_000,
		Pipeline:   100,
		Kills:      1,
		Holders:    8,
	}
)

const (
	million         = 1_000_000
	trialTimeout    = 5 * time.Minute
	bigTrialTimeout = time.Hour
)

// outputFiles holds the paths of optional output files. An empty path disables that output.
type outputFiles struct{ json, growth, overload, chart string }

func (out *outputFiles) addFlags(flags *flag.FlagSet) {
	flags.StringVar(&out.json, "json", "", "write all results to this file as JSON")
	flags.StringVar(&out.growth, "growth", "",
		"measure scalability instead (up to 15 minutes) and write charts to this SVG file")
	flags.StringVar(&out.overload, "overload", "",
		"measure grants at fixed arrival rates instead (about 5 minutes) and write a chart to this SVG file")
	flags.StringVar(&out.chart, "chart", "",
		"measure the published comparisons (about 35 minutes; implies -apart) and write a chart to this SVG file")
}

func parse(args []string) (p plan, out outputFiles, err error) {
	flags := flag.NewFlagSet("locks", flag.ContinueOnError)
	systemNames := flags.String("systems", "", "comma-separated systems to compare (default lockd,etcd); "+
		"also available: limit, redlock, zookeeper, zookeeper-tuned, gateway, nohistory, background, carried, "+
		"and earlier, which runs the lockd-earlier binary")
	trialNames := flags.String("trials", "", "comma-separated trials (default: the basic trials of the Go clients)")
	flags.BoolVar(&p.quick, "quick", false, "run one small round (about a minute)")
	big := flags.Bool("big", false, "hold one million locks in the held trial")
	flags.IntVar(&p.rounds, "rounds", 5, "number of rounds; with -chart, slow trials default to fewer")
	window := flags.Duration("window", 0, "length of the measurement window")
	warmup := flags.Duration("warmup", 0, "length of the warmup before each measurement window")
	sessions := flags.Int("sessions", 0, "number of idle sessions or gateway connections")
	locks := flags.Int("locks", 0, "number of held locks")
	flags.DurationVar(&p.idleTimeout, "patience", 0, "maximum wait for an idle machine before each trial")
	flags.BoolVar(&p.isolate, "apart", false,
		"run each process in its own scheduling group, as systemd and containers do")
	p.servers, p.workers = pathsBySystem{}, pathsBySystem{}
	flags.Func("servers", "prebuilt servers, as comma-separated `SYSTEM=PATH` pairs", p.servers.set)
	flags.Func("clients", "other builds of this command to run the clients, as comma-separated `SYSTEM=PATH` pairs",
		p.workers.set)
	flags.StringVar(&p.dir, "dir", "", "parent directory for node data (default: system temp directory)")
	out.addFlags(flags)
	flags.BoolVar(&p.breadth, "breadth", false,
		"measure the cost of every operation through every interface instead (about 6 minutes)")
	flags.Func("only", "with -chart, run only the comparisons whose trial or reference matches this `REGEXP`; "+
		"with -breadth, only the rows whose INTERFACE/OPERATION matches",
		func(pattern string) (err error) {
			p.only, err = regexp.Compile(pattern)
			return err
		})
	flags.StringVar(&p.profile.Dir, "profile", "", "write profiles of the lockd nodes and clients to this directory")
	flags.StringVar(&p.profile.Kind, "profilekind", "cpu", "profile type: cpu, allocs, block, mutex or goroutine")
	if err := flags.Parse(args); err != nil {
		return p, out, err
	}
	hasRounds := false
	flags.Visit(func(f *flag.Flag) { hasRounds = hasRounds || f.Name == "rounds" })
	if out.growth != "" {
		p.configureGrowth(p.quick)
	}
	if out.growth != "" || out.overload != "" {
		p.systems, err = parseSystems(*systemNames)
		return p, out, err
	}
	p.scale, p.timeout = fullScale, trialTimeout
	if p.breadth {
		return p, out, p.configureBreadth(*systemNames, *window, *locks, hasRounds)
	}
	if out.chart != "" {
		p.scale, p.isolate = chartScale, true
	}
	if p.quick {
		p.scale, p.rounds = quickScale, 1
	}
	if *big {
		p.scale.Locks, p.timeout = million, bigTrialTimeout
	}
	p.scale.Window = orDefault(*window, p.scale.Window)
	if *warmup != 0 {
		p.scale.Warmup = *warmup
		p.scale.JITWarmup = *warmup
		p.scale.JVMWarmup = *warmup
	}
	p.scale.Sessions = orDefault(*sessions, p.scale.Sessions)
	p.scale.Locks = orDefault(*locks, p.scale.Locks)
	if p.rounds < 1 || p.scale.Window < time.Second || *warmup < 0 || p.scale.Sessions < 1 || p.scale.Locks < 1 {
		return p, out, errors.New("-rounds, -warmup, -sessions and -locks must be positive, and -window at least 1s")
	}
	if err := p.profile.prepare(); err != nil {
		return p, out, err
	}
	err = p.selectRuns(*systemNames, *trialNames, out.chart != "", hasRounds)
	return p, out, err
}

// selectRuns sets the systems and the trials from comma-separated lists of names.
func (p *plan) selectRuns(systemNames, trialNames string, isChart, hasRounds bool) (err error) {
	if p.trials, err = parseTrials(trialNames); err != nil {
		return err
	}
	switch {
	case !isChart && p.only != nil:
		return errors.New("-only requires -chart or -breadth")
	case !isChart:
		p.systems, err = parseSystems(systemNames)
		return err
	case systemNames != "":
		return errors.New("-chart selects the systems itself; use -only or -trials for a shorter run")
	case trialNames == "":
		p.trials = slices.Concat(trials, optionalTrials)
	}
	return p.restrictToComparisons(hasRounds)
}

// orDefault returns value, or fallback if value is zero.
func orDefault[T comparable](value, fallback T) T {
	var zero T
	if value != zero {
		return value
	}
	return fallback
}

// parseTrials returns the trials in a comma-separated list of names, or all trials if the list is
// empty.
func parseTrials(names string) ([]trial, error) {
	if names == "" {
		return trials, nil
	}
	var selected []trial
	known := slices.Concat(trials, optionalTrials)
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(known, func(t trial) bool { return t.name == name })
		if i < 0 {
			var available []string
			for _, t := range known {
				available = append(available, t.name)
			}
			return nil, fmt.Errorf("unknown trial %q (available: %s)", name, strings.Join(available, ", "))
		}
		selected = append(selected, known[i])
	}
	return selected, nil
}
