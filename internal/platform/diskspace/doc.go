// Package diskspace reports the size and the free space of a file system.
//
// Linux, macOS and FreeBSD are supported. On other systems, the functions return
// [errors.ErrUnsupported].
package diskspace
