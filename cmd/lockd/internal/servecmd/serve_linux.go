package servecmd

import (
	"errors"
	"os"
	"path/filepath"
)

// timerSlack is the time in nanoseconds by which the kernel may delay a timer. The kernel's default
// is 50 µs.
const timerSlack = "1000000"

// setTimerSlack applies timerSlack to all threads of the process; new threads inherit it.
//
// The Go runtime's sysmon thread wakes up every 20 µs while system calls are in progress, which
// costs a busy follower a sixth of its CPU time. A larger timer slack makes it wake up less often.
//
// Changing the slack of other threads requires CAP_SYS_NICE. A failure affects only performance,
// and systemd's TimerSlackNSec setting has the same effect without that capability.
func setTimerSlack() error {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return err
	}
	for _, thread := range threads {
		err := os.WriteFile(filepath.Join("/proc", thread.Name(), "timerslack_ns"), []byte(timerSlack), 0)
		if err != nil && !errors.Is(err, os.ErrNotExist) { // the thread may have exited
			return err
		}
	}
	return nil
}
