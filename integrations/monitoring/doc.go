// Package monitoring generates and tests packaging/monitoring.
//
// Its source is the table of metrics in docs/monitoring.md, which a test of internal/observability/metrics keeps equal to what a node shows. The
// dashboard is generated from the table with REWRITE=1, and every query of a rule or a panel is checked against it.
package monitoring
