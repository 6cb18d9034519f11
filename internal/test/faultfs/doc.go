// Package faultfs provides a directory that injects faults into individual system calls. For
// example, a test can fail the third fsync of the log with EIO, tear a write at byte 100, flip a
// bit on read, delay every fsync by 200 ms, or fail file creation.
//
// The directory is a FUSE file system that the test process serves from an ordinary backing
// directory. It requires root, /dev/fuse and LOCKD_ROOT=1. For faults of real file systems, such as
// power loss, a full disk or a hung device, see package testdisk.
//
// The test process must not mmap these files. A page fault can block the whole process, including
// the file system that would serve it.
package faultfs
