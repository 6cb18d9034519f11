// Package socket reads from and writes to TCP connections with fewer thread wakeups than package
// net.
//
// A [Writer] never blocks, so the goroutine that produces a message can send it directly.
//
// On Linux the system calls also bypass the Go scheduler, which is safe because they cannot block.
// A regular system call wakes the runtime's monitor thread. If the kernel runs the receiving
// process before the call returns, the monitor thread treats the call as blocked and wakes another
// thread.
package socket
