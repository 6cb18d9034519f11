// Package supervise runs a command under a lock and stops it before the lock can be granted to
// another client. It also forwards signals to the command and implements job control on a terminal.
package supervise
