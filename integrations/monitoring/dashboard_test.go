package monitoring_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/integrations/internal/check"
)

const (
	ofJob     = `{job="$job"}`
	recently  = ofJob + "[$__rate_interval]"
	gridWidth = 24
)

type object = map[string]any

type panel struct {
	title, query, unit string
	legend             []string // labels
	description        string
}

func rate(title, counter string, by ...string) panel {
	return panel{title: title, query: fmt.Sprintf("sum by (%s) (rate(%s))", strings.Join(by, ", "), counter+recently), unit: "cps", legend: by}
}

func percentile(title, histogram string, by ...string) panel {
	buckets := rate("", histogram+"_bucket", append([]string{"le"}, by...)...)
	return panel{title: title + ", 99th percentile", query: "histogram_quantile(0.99, " + buckets.query + ")", unit: "s", legend: by}
}

func level(title, gauge string, by ...string) panel {
	unit := map[string]string{"_bytes": "bytes", "_seconds": "s"}[gauge[strings.LastIndex(gauge, "_"):]]
	return panel{title: title, query: fmt.Sprintf("max by (%s) (%s)", strings.Join(by, ", "), gauge+ofJob), unit: unit, legend: by}
}

func headlines() []panel {
	return []panel{
		{title: "Leaders", query: "sum(lockd_raft_is_leader" + ofJob + ") or vector(0)"},
		{title: "Nodes with a leader", query: "sum(lockd_raft_has_leader" + ofJob + ") or vector(0)"},
		{title: "Nodes down", query: "sum(1 - up" + ofJob + ")"},
		level("Sessions", "lockd_sessions", "job"),
		level("Holds", "lockd_holds", "job"),
		level("Waiters", "lockd_waiters", "job"),
	}
}

func overview() []panel {
	return []panel{
		rate("Requests", "rpc_server_call_duration_seconds_count", "rpc_response_status_code"),
		percentile("Request time", "rpc_server_call_duration_seconds", "rpc_method"),
		percentile("Log write time", "lockd_raft_fsync_duration_seconds", "instance"),
		percentile("Wait time", "lockd_lock_wait_duration_seconds", "lockd_lock_class"),
		percentile("Hold time", "lockd_lock_hold_duration_seconds", "lockd_lock_class"),
		rate("How holds end", "lockd_lock_hold_duration_seconds_count", "lockd_hold_end"),
		level("Leader", "lockd_raft_is_leader", "instance"),
		{
			title: "Budgets of the fullest node", unit: "percentunit", legend: []string{"lockd_budget"},
			query: "max by (lockd_budget) (lockd_budget_used" + ofJob + " / (lockd_budget_limit" + ofJob + " > 0))",
		},
		level("Free disk space", "lockd_disk_free_bytes", "instance"),
	}
}

func (m metric) panel() panel {
	draw := map[string]func(string, string, ...string) panel{"counter": rate, "histogram": percentile, "gauge": level}[m.kind]
	p := draw(m.name, m.name, append([]string{"instance"}, m.labels...)...)
	p.description = m.meaning
	return p
}

// row names the part of the dashboard that shows the metric.
func (m metric) row() string {
	switch strings.Split(m.name, "_")[1] {
	case "lock", "locks", "holds", "waiters", "session", "sessions":
		return "Locks and sessions"
	case "raft", "leader":
		return "Raft"
	case "checkpoint", "disk", "state":
		return "Storage"
	case "gossip":
		return "Gossip"
	}
	return "Clients and limits"
}

func datasource() object { return object{"type": "prometheus", "uid": "${datasource}"} }

// layout places panels from the top down.
type layout struct{ id, y int }

func (l *layout) place(kind, title string, x, width, height int) object {
	l.id++
	return object{"id": l.id, "type": kind, "title": title, "gridPos": object{"x": x, "y": l.y, "w": width, "h": height}}
}

func (l *layout) grid(kind string, width, height int, panels []panel) (placed []object) {
	for line := range slices.Chunk(panels, gridWidth/width) {
		for i, p := range line {
			o := l.place(kind, p.title, i*width, width, height)
			target := object{"refId": "A", "expr": p.query}
			if kind == "stat" {
				target["instant"] = true // or the last value of a dead cluster would stay
				o["options"] = object{"colorMode": "none"}
			} else {
				target["legendFormat"] = "{{" + strings.Join(p.legend, "}} {{") + "}}"
			}
			o["datasource"], o["description"], o["targets"] = datasource(), p.description, []object{target}
			o["fieldConfig"] = object{"defaults": object{"unit": cmp.Or(p.unit, "short")}, "overrides": []object{}}
			placed = append(placed, o)
		}
		l.y += height
	}
	return placed
}

func dashboard(all table) object {
	var l layout
	panels := slices.Concat(l.grid("stat", 4, 4, headlines()), l.grid("timeseries", 8, 8, overview()))
	rows := map[string][]panel{}
	for _, m := range all {
		rows[m.row()] = append(rows[m.row()], m.panel())
	}
	for _, title := range slices.Sorted(maps.Keys(rows)) {
		row := l.place("row", title, 0, gridWidth, 1)
		l.y++
		below := l.y
		row["collapsed"], row["panels"] = true, l.grid("timeseries", 8, 8, rows[title])
		panels, l.y = append(panels, row), below
	}
	return object{
		"uid": "lockd", "title": "lockd", "description": "Generated from the table of lockd's metrics.", "schemaVersion": 39,
		"refresh": "30s", "time": object{"from": "now-1h", "to": "now"}, "graphTooltip": 1, "panels": panels,
		"templating": object{"list": []object{
			{"name": "datasource", "label": "Data source", "type": "datasource", "query": "prometheus"},
			{"name": "job", "label": "Job", "type": "query", "datasource": datasource(), "query": `label_values(up{job=~".*lockd.*"}, job)`, "refresh": 2},
		}},
	}
}

func TestDashboardIsGenerated(t *testing.T) {
	text, err := json.MarshalIndent(dashboard(readTable(t)), "", "  ")
	check.OK(t, err)
	check.Generated(t, dir+"dashboard.json", string(text)+"\n")
}

func TestDashboardQueries(t *testing.T) {
	all, panels := readTable(t), slices.Concat(headlines(), overview())
	for _, m := range all {
		panels = append(panels, m.panel())
	}
	var rules []object // for promtool to parse
	for i, p := range panels {
		if err := all.checkQuery(p.query); err != nil {
			t.Errorf("%s: %v", p.title, err)
		}
		rules = append(rules, object{"record": fmt.Sprint("panel", i), "expr": strings.ReplaceAll(p.query, "$__rate_interval", "1m")})
	}
	text, err := json.Marshal(object{"groups": []object{{"name": "panels", "rules": rules}}})
	check.OK(t, err)
	file := filepath.Join(t.TempDir(), "rules.yaml")
	check.OK(t, os.WriteFile(file, text, 0o600))
	check.Run(t, "promtool", "check", "rules", file)
}
