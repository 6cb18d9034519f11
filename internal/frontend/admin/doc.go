// Package admin serves the HTTP port of a node: for probes, for Prometheus and for operators.
package admin
