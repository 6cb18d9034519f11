// Lockd is the server and the command line client of the lockd distributed lock service.
//
// To start an in-memory node and run a command under a lock:
//
//	lockd serve --dev
//	lockd lock jobs/nightly -- ./nightly.sh
//
// Run "lockd help" for a list of commands, and "lockd help COMMAND" for details and examples.
//
// Each command or command group is defined in the file of the same name. The packages under
// internal contain the supporting code, such as configuration, output and process supervision.
package main

import (
	"context"
	"os"
)

func main() {
	p := newProgram(os.Stdin, os.Stdout, os.Stderr)
	os.Exit(p.run(context.Background(), os.Args[1:]))
}
