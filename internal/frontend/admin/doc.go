// Package admin serves a node's HTTP port: health probes, Prometheus metrics, status reports,
// snapshots and admin commands. It also provides the middleware that authorizes those requests.
package admin
