// Package metrics has the instruments of a node: the parts of the node tell them what happens, and they ask for its state when somebody looks.
// docs/monitoring.md lists them.
package metrics
