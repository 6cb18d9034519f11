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
	jobSelector  = `{job="$job"}`
	rateSelector = jobSelector + "[$__rate_interval]"
	gridWidth    = 24
)

type object = map[string]any

type panel struct {
	title, query, unit string
	legend             []string // labels shown in the legend
	description        string
}

func ratePanel(title, counter string, labels ...string) panel {
	return panel{
		title:  title,
		query:  fmt.Sprintf("sum by (%s) (rate(%s))", strings.Join(labels, ", "), counter+rateSelector),
		unit:   "cps",
		legend: labels,
	}
}

func p99Panel(title, histogram string, labels ...string) panel {
	buckets := ratePanel("", histogram+"_bucket", append([]string{"le"}, labels...)...)
	return panel{
		title:  title + ", 99th percentile",
		query:  "histogram_quantile(0.99, " + buckets.query + ")",
		unit:   "s",
		legend: labels,
	}
}

func gaugePanel(title, gauge string, labels ...string) panel {
	unit := map[string]string{"_bytes": "bytes", "_seconds": "s"}[gauge[strings.LastIndex(gauge, "_"):]]
	return panel{
		title:  title,
		query:  fmt.Sprintf("max by (%s) (%s)", strings.Join(labels, ", "), gauge+jobSelector),
		unit:   unit,
		legend: labels,
	}
}

func statPanels() []panel {
	return []panel{
		{title: "Leaders", query: "sum(lockd_raft_is_leader" + jobSelector + ") or vector(0)"},
		{title: "Nodes with a leader", query: "sum(lockd_raft_has_leader" + jobSelector + ") or vector(0)"},
		{title: "Nodes down", query: "sum(1 - up" + jobSelector + ")"},
		gaugePanel("Sessions", "lockd_sessions", "job"),
		gaugePanel("Holds", "lockd_holds", "job"),
		gaugePanel("Waiters", "lockd_waiters", "job"),
	}
}

func overviewPanels() []panel {
	return []panel{
		ratePanel("Requests", "rpc_server_call_duration_seconds_count", "rpc_response_status_code"),
		p99Panel("Request latency", "rpc_server_call_duration_seconds", "rpc_method"),
		p99Panel("Log write latency", "lockd_raft_fsync_duration_seconds", "instance"),
		p99Panel("Wait time", "lockd_lock_wait_duration_seconds", "lockd_lock_class"),
		p99Panel("Hold time", "lockd_lock_hold_duration_seconds", "lockd_lock_class"),
		ratePanel("Hold end reasons", "lockd_lock_hold_duration_seconds_count", "lockd_hold_end"),
		gaugePanel("Leader", "lockd_raft_is_leader", "instance"),
		{
			title:  "Budget usage, maximum across nodes",
			unit:   "percentunit",
			legend: []string{"lockd_budget"},
			query: "max by (lockd_budget) (lockd_budget_used" + jobSelector +
				" / (lockd_budget_limit" + jobSelector + " > 0))",
		},
		gaugePanel("Free disk space", "lockd_disk_free_bytes", "instance"),
	}
}

func (m metric) panel() panel {
	newPanel := map[string]func(string, string, ...string) panel{
		"counter":   ratePanel,
		"histogram": p99Panel,
		"gauge":     gaugePanel,
	}[m.kind]
	labels := append([]string{"instance"}, m.labels...)
	if strings.HasPrefix(m.name, "lockd_job_") && len(m.labels) > 0 {
		return m.jobPanel()
	}
	if strings.HasPrefix(m.name, "lockd_pool_") {
		labels = m.labels // every node has the same series
	}
	p := newPanel(m.name, m.name, labels...)
	p.description = m.description
	if strings.HasSuffix(m.name, "_timestamp_seconds") {
		p.title, p.query = "Age of "+p.title, "time() - "+p.query
	}
	return p
}

// jobPanel returns the panel of a metric with a series per job. Thousands of lines would be
// unreadable, so it counts the jobs or shows only the most urgent ones.
func (m metric) jobPanel() panel {
	p := gaugePanel(m.name, m.name, "lockd_lock_name")
	switch m.name {
	case "lockd_job_due_timestamp_seconds":
		p.title, p.query = "Time until "+p.title+" (next 20)", "bottomk(20, "+p.query+" - time())"
	case "lockd_job_last_success_timestamp_seconds":
		p.title, p.query = "Age of "+p.title+" (oldest 20)", "topk(20, time() - "+p.query+")"
	case "lockd_job_missed_timestamp_seconds":
		p.title, p.query = "Age of "+p.title+" (newest 20)", "bottomk(20, time() - "+p.query+")"
	default:
		label := m.labels[len(m.labels)-1]
		perJob := gaugePanel(m.name, m.name, "lockd_lock_name", label).query
		p = gaugePanel("Jobs by "+m.name, m.name, label)
		p.query = fmt.Sprintf("count by (%s) (%s)", label, perJob)
	}
	p.description = m.description
	return p
}

// row returns the title of the dashboard row that contains the metric.
func (m metric) row() string {
	switch strings.Split(m.name, "_")[1] {
	case "lock", "locks", "holds", "waiters", "session", "sessions":
		return "Locks and sessions"
	case "job":
		return "Jobs"
	case "pool", "pools":
		return "Pools"
	case "raft", "leader", "cluster":
		return "Raft"
	case "checkpoint", "disk", "state":
		return "Storage"
	case "backup", "embargo":
		return "Backup and restore"
	case "history":
		return "History"
	case "gossip":
		return "Gossip"
	}
	return "Clients and limits"
}

// gatewayPanels returns the panels for the gateways, which Prometheus scrapes as a separate job.
// nodeMetrics provides the metrics that a gateway shares with a node.
func gatewayPanels(nodeMetrics, gatewayMetrics metricTable) []panel {
	panels := []panel{
		ratePanel("Gateway requests", "lockd_gateway_request_duration_seconds_count", "protocol", "result"),
	}
	shared := slices.DeleteFunc(slices.Clone(nodeMetrics), func(m metric) bool {
		return m.name != "lockd_tls_cert_expiry_seconds" && m.name != "lockd_reload_failed"
	})
	for _, m := range slices.Concat(gatewayMetrics, shared) {
		panels = append(panels, m.panel())
	}
	for i := range panels {
		panels[i].query = strings.ReplaceAll(panels[i].query, jobSelector, `{job="$gateway_job"}`)
	}
	return panels
}

func jobVariable(name, label, selector string) object {
	return object{
		"name":       name,
		"label":      label,
		"type":       "query",
		"datasource": datasource(),
		"query":      "label_values(up{" + selector + "}, job)",
		"refresh":    2,
	}
}

func datasource() object { return object{"type": "prometheus", "uid": "${datasource}"} }

// layout assigns IDs and positions to panels, from top to bottom.
type layout struct{ id, y int }

func (l *layout) newItem(kind, title string, x, width, height int) object {
	l.id++
	return object{
		"id":      l.id,
		"type":    kind,
		"title":   title,
		"gridPos": object{"x": x, "y": l.y, "w": width, "h": height},
	}
}

func (l *layout) grid(kind string, width, height int, panels []panel) (items []object) {
	for line := range slices.Chunk(panels, gridWidth/width) {
		for i, p := range line {
			o := l.newItem(kind, p.title, i*width, width, height)
			target := object{"refId": "A", "expr": p.query}
			if kind == "stat" {
				target["instant"] = true // otherwise a dead cluster keeps showing its last value
				o["options"] = object{"colorMode": "none"}
			} else {
				target["legendFormat"] = "{{" + strings.Join(p.legend, "}} {{") + "}}"
			}
			o["datasource"], o["description"], o["targets"] = datasource(), p.description, []object{target}
			o["fieldConfig"] = object{"defaults": object{"unit": cmp.Or(p.unit, "short")}, "overrides": []object{}}
			items = append(items, o)
		}
		l.y += height
	}
	return items
}

func dashboard(metrics, gatewayMetrics metricTable) object {
	var l layout
	panels := slices.Concat(l.grid("stat", 4, 4, statPanels()), l.grid("timeseries", 8, 8, overviewPanels()))
	rows := map[string][]panel{"Gateway": gatewayPanels(metrics, gatewayMetrics)}
	for _, m := range metrics {
		rows[m.row()] = append(rows[m.row()], m.panel())
	}
	for _, title := range slices.Sorted(maps.Keys(rows)) {
		row := l.newItem("row", title, 0, gridWidth, 1)
		l.y++
		nextY := l.y
		row["collapsed"], row["panels"] = true, l.grid("timeseries", 8, 8, rows[title])
		panels, l.y = append(panels, row), nextY
	}
	return object{
		"uid":           "lockd",
		"title":         "lockd",
		"description":   "Generated from lockd's metrics reference.",
		"schemaVersion": 39,
		"refresh":       "30s",
		"time":          object{"from": "now-1h", "to": "now"},
		"graphTooltip":  1,
		"panels":        panels,
		"templating": object{"list": []object{
			{"name": "datasource", "label": "Data source", "type": "datasource", "query": "prometheus"},
			jobVariable("job", "Job", `job=~".*lockd.*", job!~".*lockd[-_]gateway.*"`),
			jobVariable("gateway_job", "Gateway job", `job=~".*lockd[-_]gateway.*"`),
		}},
	}
}

func TestDashboardIsGenerated(t *testing.T) {
	text, err := json.MarshalIndent(dashboard(readTable(t, "Nodes"), readTable(t, "Gateway")), "", "  ")
	check.OK(t, err)
	check.Generated(t, monitoringDir+"dashboard.json", string(text)+"\n")
}

func TestDashboardQueries(t *testing.T) {
	metrics, gatewayMetrics := readTable(t, "Nodes"), readTable(t, "Gateway")
	panels := slices.Concat(statPanels(), overviewPanels(), gatewayPanels(metrics, gatewayMetrics))
	for _, m := range metrics {
		panels = append(panels, m.panel())
	}
	metrics = append(metrics, gatewayMetrics...)
	var rules []object // wrap the queries in recording rules so that promtool can parse them
	for i, p := range panels {
		if err := metrics.checkQuery(p.query); err != nil {
			t.Errorf("%s: %v", p.title, err)
		}
		rules = append(
			rules,
			object{"record": fmt.Sprint("panel", i), "expr": strings.ReplaceAll(p.query, "$__rate_interval", "1m")},
		)
	}
	text, err := json.Marshal(object{"groups": []object{{"name": "panels", "rules": rules}}})
	check.OK(t, err)
	file := filepath.Join(t.TempDir(), "rules.yaml")
	check.OK(t, os.WriteFile(file, text, 0o600))
	check.Run(t, "promtool", "check", "rules", file)
}
