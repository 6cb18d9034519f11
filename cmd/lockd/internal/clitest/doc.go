// Package clitest provides the processes, nodes, proxies and files that the tests of lockd's
// commands share.
//
// A test binary also serves as the lockd program. [Main] makes it run the commands that a package's
// tests list, so those tests do not depend on the other commands.
package clitest
