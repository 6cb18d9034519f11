// Package command provides the parts that all commands of lockd share: the global flags, the checks
// of the command line and the environment, the connection to a cluster, and error reporting.
//
// A [Program] runs one command line with any set of commands. The action of a command receives a
// [Context]. Node settings are the job of package localnode.
package command
