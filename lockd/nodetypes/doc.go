// Package nodetypes defines the reports, results and commands that the components of a node share
// with the programs that embed it.
//
// Package [github.com/lockd/lockd/lockd] declares each type and constant under the same name, so
// programs do not need to import this package.
package nodetypes
