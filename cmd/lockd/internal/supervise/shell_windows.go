package supervise

import "context"

// ShellCommand returns the arguments that run script in PowerShell. It avoids cmd.exe, which does
// not understand Go's argument quoting.
func ShellCommand(script string) []string {
	return []string{"powershell", "-NoProfile", "-Command", script}
}

// CheckCommand is like ShellCommand, but returns an error if PowerShell is missing.
func CheckCommand(_ context.Context, script string) ([]string, error) {
	argv := ShellCommand(script)
	_, err := LookPath(argv[0])
	return argv, err
}
