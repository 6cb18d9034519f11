//go:build !linux

package gatewaytest

import "os/exec"

// PreventOrphan has an effect only on Linux.
func PreventOrphan(*exec.Cmd) {}
