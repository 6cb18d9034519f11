// Package incarnation chooses the incarnation ID and the token seed of a new, restored or recovered
// cluster. The seed ensures that new fencing tokens are greater than all earlier ones, regardless
// of how often the cluster has been restored or recovered.
package incarnation
