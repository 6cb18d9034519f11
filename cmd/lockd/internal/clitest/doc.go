// Package clitest provides the processes, nodes, proxies and files that the tests of lockd's
// commands share.
//
// A test binary also serves as the lockd program. [RunAsProgram] makes it run the commands of the
// package under test, so the tests of that package do not depend on the other commands.
package clitest
