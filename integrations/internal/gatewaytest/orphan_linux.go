package gatewaytest

import (
	"os/exec"
	"syscall"
)

// PreventOrphan makes the system kill the process of cmd if the test binary exits without running
// its cleanup functions, as it does after a timeout.
func PreventOrphan(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
