// Mutants plants bugs in the source, one at a time, and checks that a test catches each of them. A
// planted bug is called a mutant.
//
//	go run ./internal/test/mutants [-list] [-only NAME] [-table DIR] [-part i/n] [-j n] [root]
//
// The mutants are listed in the repository's mutants.txt files. Each entry has this form:
//
//	mutant: sum-subtracts
//	in: sum.go Sum
//	test: go test . -run TestSum
//	seeds: 50
//	old: sum += n
//	new: sum -= n
//
// The old text must occur exactly once in the function; line wrapping is ignored. The optional
// seeds value is passed to the test as LOCKD_SEEDS, and limits the number of seeds that a
// randomized test may use to find the bug.
//
// The mutated file reaches the compiler through an overlay, so the source tree is not modified.
// Each test must first pass without its mutant. A mutant is caught if the test then fails. The
// command fails if a mutant is not caught, does not compile, or makes its test hang.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path"
	"runtime"
	"strings"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		stop()
		os.Exit(1)
	}
}

// run executes the command with the given arguments.
func run(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("mutants", flag.ContinueOnError)
	listOnly := flags.Bool("list", false, "validate and list the mutants without running them")
	name := flags.String("only", "", "run only the mutant with this name")
	dir := flags.String("table", "", "run only the mutants in this directory's mutants.txt")
	part := flags.String("part", "0/1", "split the mutants into n parts and run only part `i/n`, counting from 0")
	jobs := flags.Int("j", runtime.NumCPU(), "number of mutants to run in parallel")
	if err := flags.Parse(args); err != nil {
		return err
	}
	root := "."
	if flags.NArg() > 0 {
		root = flags.Arg(0)
	}
	all, err := loadMutants(root)
	if err != nil {
		return err
	}
	selected, err := filter(all, *name, *dir, *part)
	if err != nil {
		return err
	}
	if *listOnly {
		for _, m := range selected {
			fmt.Fprintf(out, "%-40s %s: %s\n", m.name, m.file, strings.Join(m.test, " "))
		}
		return nil
	}
	return (&runner{root: root, out: out, jobs: max(1, *jobs)}).run(ctx, selected)
}

// filter returns the mutants selected by the -only, -table and -part flags.
func filter(all []mutant, name, dir, part string) ([]mutant, error) {
	var i, n int
	if _, err := fmt.Sscanf(part, "%d/%d", &i, &n); err != nil || n < 1 || i < 0 || i >= n {
		return nil, fmt.Errorf("invalid -part value %q: want i/n with 0 <= i < n", part)
	}
	var selected []mutant
	for k, m := range all {
		if m.name == name || (name == "" && k%n == i && (dir == "" || m.dir == path.Clean(dir))) {
			selected = append(selected, m)
		}
	}
	if len(selected) == 0 {
		return nil, fmt.Errorf("the flags select none of the %d mutants", len(all))
	}
	return selected, nil
}
