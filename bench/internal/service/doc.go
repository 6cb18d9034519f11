// Package service configures, queries and connects to the lockd and etcd servers of the benchmarks.
//
// The locks benchmark also compiles this package with the Go client of lockd 0.3.0, so the package
// can use only the client API of that release.
package service
