// Lockd is the server and the command line client of the lockd distributed lock service.
//
// To start an in-memory node and run a command under a lock:
//
//	lockd serve --dev
//	lockd lock jobs/nightly -- ./nightly.sh
//
// Run "lockd help" for a list of commands, and "lockd help COMMAND" for details and examples.
//
// Each command or command group is defined in the file of the same name, except for those in the
// packages lockcmd, gatewaycmd and tlscmd under internal. The other packages there contain the
// supporting code, such as the global flags, configuration, output and process supervision.
package main

import (
	"context"
	"os"
)

func main() {
	p := newProgram(os.Stdin, os.Stdout, os.Stderr)
	os.Exit(p.Run(context.Background(), os.Args[1:]))
}
