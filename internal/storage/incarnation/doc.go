// Package incarnation chooses the incarnation ID and the token seed of a new, restored or recovered
// cluster.
//
// The incarnation ID is a random ID that distinguishes a cluster from its restored copies. The
// token seed is the value above which fencing tokens start. It ensures that new tokens are greater
// than all earlier ones, regardless of how often the cluster has been restored or recovered.
package incarnation
