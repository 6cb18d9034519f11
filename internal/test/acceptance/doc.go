// Package acceptance tests complete servers and clients against failures that are known from other
// lock services, and under random workloads and faults. Where possible, the tests run on fake time
// in a testing/synctest bubble. The package contains only tests.
package acceptance
