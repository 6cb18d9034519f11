// Package recovery begins a cluster anew while no node runs: with a snapshot (Restore), or with what a survivor has (Recover).
package recovery
