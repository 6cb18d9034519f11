// Package monitoring generates and tests the files in packaging/monitoring.
//
// The source of truth is the metrics table in docs/monitoring.md, which a test in
// internal/observability/metrics keeps in sync with the metrics that a node exports. Running the
// tests with REWRITE=1 generates the dashboard from that table. The tests also validate every alert
// and panel query against it.
package monitoring
