package proctree

import (
	"os"
	"syscall"
)

// SignalGuardians sends s to the guardians that this process has started.
func SignalGuardians(s syscall.Signal) {
	for _, p := range descendants() {
		if p.parent == os.Getpid() && p.name == guardianProcessName {
			_ = p.signal(s)
		}
	}
}
