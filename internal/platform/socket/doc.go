// Package socket reads from and writes to TCP connections with fewer thread wakeups than package
// net.
//
// A [Writer] never blocks, so the goroutine that produces a message can send it directly. On Linux
// the system calls also bypass the Go scheduler, which is safe because they cannot block. A regular
// system call wakes the runtime's monitor thread, which hands the processor to another thread
// whenever the kernel runs the receiver before the sender's call returns.
package socket
