package monitoring_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/integrations/internal/check"
)

const (
	manual = "../../docs/monitoring.md"
	dir    = "../../packaging/monitoring/"
)

type metric struct {
	name, kind, meaning string
	labels              []string
}

type table []metric

func readTable(t *testing.T) (all table) {
	t.Helper()
	row := regexp.MustCompile("(?m)^\\| `(\\w+)` \\| (counter|gauge|histogram) \\| (.+?) \\| (.+) \\|$")
	for _, cells := range row.FindAllStringSubmatch(check.Read(t, manual), -1) {
		all = append(all, metric{name: cells[1], kind: cells[2], labels: identifier.FindAllString(cells[3], -1), meaning: cells[4]})
	}
	return all
}

// labelsOf returns the labels of a series, and whether Prometheus gets such a series.
func (all table) labelsOf(series string) ([]string, bool) {
	for _, m := range all {
		switch histogram := m.kind == "histogram"; {
		case histogram && series == m.name+"_bucket":
			return append([]string{"le"}, m.labels...), true
		case histogram && (series == m.name+"_count" || series == m.name+"_sum"), !histogram && series == m.name:
			return m.labels, true
		}
	}
	return nil, series == "up"
}

var (
	identifier = regexp.MustCompile(`\b[a-zA-Z_][\w:]*`)
	literal    = regexp.MustCompile(`"[^"]*"|\[[^\]]*\]`)
	labelList  = regexp.MustCompile(`\b(?:by|on|without|ignoring) ?\(([^)]*)\)|\{([^}]*)\}`)
	operation  = regexp.MustCompile(`\w+ *\(|\b(and|or|unless|bool|offset)\b`)
)

// checkQuery refuses a metric that is not in the table, and a label that no metric of the query has. The syntax is left to promtool.
func (all table) checkQuery(query string) error {
	text := literal.ReplaceAllString(query, "")
	known := []string{"job", "instance"}
	for _, name := range identifier.FindAllString(operation.ReplaceAllString(labelList.ReplaceAllString(text, " "), " "), -1) {
		labels, ok := all.labelsOf(name)
		if !ok {
			return fmt.Errorf("there is no metric %s: %s", name, query)
		}
		known = append(known, labels...)
	}
	for _, list := range labelList.FindAllStringSubmatch(text, -1) {
		for _, label := range identifier.FindAllString(list[1]+list[2], -1) {
			if !slices.Contains(known, label) {
				return fmt.Errorf("there is no label %s: %s", label, query)
			}
		}
	}
	return nil
}

func TestUnknownNamesAreRefused(t *testing.T) {
	all := readTable(t)
	for query, want := range map[string]string{
		`up unless on (job) lokd_locks`:               "no metric lokd_locks:",
		`rate(lockd_locks_count[5m])`:                 "no metric lockd_locks_count:",
		`rate(lockd_raft_fsync_duration_seconds[5m])`: "no metric lockd_raft_fsync_duration_seconds:",
		`sum by (job, lockd_cause) (lockd_locks)`:     "no label lockd_cause:",
		`lockd_budget_used{budget="state"}`:           "no label budget:",
	} {
		if err := all.checkQuery(query); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", query, err, want)
		}
	}
}
