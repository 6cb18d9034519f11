package main

import (
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/prereq"
)

// Each operation checks its own result, so a row shows that the operation works.
func TestBreadthMeasuresEveryOperation(t *testing.T) {
	for _, i := range lockInterfaces {
		t.Run(i.name, func(t *testing.T) {
			p, _, err := parse([]string{
				"-breadth", "-quick", "-only=^" + i.name + "/", "-locks=200", "-window=1ns", "-dir", diskDir(t),
			})
			if err != nil {
				t.Fatal(err)
			}
			all, err := p.run(t.Context(), io.Discard)
			if errors.Is(err, errNotInstalled) {
				prereq.Missing(t, err.Error())
			}
			if err != nil || len(all) != 1 || len(all[0].Errors) > 0 {
				t.Fatalf("got %v, %v; want one measurement without errors", all, err)
			}
			m := all[0].Metrics
			for _, o := range operations {
				if got := m[rowName(i, o)+" CPU"] > 0; got != o.isOfferedBy(i) {
					t.Errorf("%s has a CPU time: got %v, want %v", rowName(i, o), got, !got)
				}
			}
			if entries := m[i.name+"/pair Entries"]; entries < 2 {
				t.Errorf("a pair has %v log entries, want at least 2", entries)
			}
		})
	}
}

func TestBreadthReportListsTheWorstRowFirst(t *testing.T) {
	pair := cost{servers: 30, client: 10, entries: 2}
	slowPair := cost{servers: 300, client: 100, entries: 2}
	m := metrics{}
	m.addBreadthRow("go/pair", []sample{{pair, pair, pair}})
	// The median ignores one disturbed window.
	m.addBreadthRow("go/shared", []sample{{pair, pair, cost{50, 10, 2}}, {pair, pair, slowPair}, {pair, pair, pair}})
	m.addBreadthRow("go/break", []sample{{cost{30, 20, 4}, pair, cost{30, 470, 4}}})
	// The order depends on the ratio to the interface's own pair, not on the absolute cost.
	m.addBreadthRow("cli/get", []sample{{slowPair, slowPair, cost{100, 100, 0}}})
	var table strings.Builder
	r := report{Rounds: 1, Measurements: []measurement{{Round: 1, System: lockd.name, Metrics: m}}}
	r.printBreadth(&table, []system{lockd})

	var got []string
	for line := range strings.Lines(table.String()) {
		if strings.HasPrefix(line, "| ") && strings.Contains(line, "/") {
			got = append(got, strings.Join(strings.Fields(strings.ReplaceAll(line, "|", " ")), " "))
		}
	}
	want := []string{
		"go/break 12.50 10.00 1.00 1.00 30 47.00 23.50 470 2.00 4.0",
		"go/shared 1.50 1.50 1.67 1.67 50 1.00 1.00 10 1.00 2.0",
		"go/pair 1.00 1.00 1.00 1.00 30 1.00 1.00 10 1.00 2.0",
		"cli/get 0.50 0.50 0.33 0.33 100 1.00 1.00 100 0.00 0.0",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got rows\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestOnlySelectsTheInterfacesOfItsRows(t *testing.T) {
	p := plan{systems: []system{lockd}, trials: breadthTrials(regexp.MustCompile("lease-id|cli/pair"))}
	if got, want := schedule(p, 0), "breadth-http: lockd; breadth-cli: lockd; "; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
