//go:build darwin || dragonfly || freebsd || netbsd || openbsd

package supervise

// NotifyExit returns a channel that is closed when the process exits.
func NotifyExit(pid int) (<-chan struct{}, error) { return pollExit(pid) }
