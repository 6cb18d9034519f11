// Package socket reads from and writes to TCP connections with fewer thread wakeups than package
// net.
//
// A [Writer] never blocks, so the goroutine that produces a message can send it directly.
//
// On Linux, the package also uses raw system calls, which bypass the Go scheduler. That is safe
// because the calls cannot block, and it avoids two wakeups. First, a regular system call wakes the
// runtime's monitor thread. Second, the kernel may run the receiving process before a write
// returns. The monitor thread then treats the write as blocked and wakes another thread.
package socket
