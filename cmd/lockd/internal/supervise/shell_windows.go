package supervise

// ShellCommand returns the arguments that run script in PowerShell. It avoids cmd.exe, which does
// not understand Go's argument quoting.
func ShellCommand(script string) []string {
	return []string{"powershell", "-NoProfile", "-Command", script}
}
