// Package gatewaytest runs a three-node cluster and "lockd gateway" processes for tests. The
// processes listen on their own loopback addresses and are killed when the test ends. A package
// that uses gatewaytest must call [Main] from TestMain.
package gatewaytest
