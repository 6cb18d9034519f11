// Package budget tracks a node's resource usage and its top consumers. When memory or disk space
// runs low, it provides the error with which commands that add state are rejected.
package budget
