//go:build !windows

package supervise

// ShellCommand returns the arguments that run script in the system shell.
func ShellCommand(script string) []string { return []string{"/bin/sh", "-c", script} }
