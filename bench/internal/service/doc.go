// Package service configures, queries and connects to the lockd and etcd servers of the benchmarks.
package service
