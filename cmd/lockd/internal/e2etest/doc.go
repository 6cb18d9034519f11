// Package e2etest has the tests that combine the commands of several groups. The tests of the help
// and the manual are in package main, which has the list of all commands.
//
// All tests belong to the system or the full tier, so "make test" does not link this package.
package e2etest
