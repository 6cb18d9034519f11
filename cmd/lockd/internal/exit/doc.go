// Package exit defines the exit codes of lockd, and maps errors to an exit code and a hint.
package exit
