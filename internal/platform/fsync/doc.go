// Package fsync flushes files and directories to disk by name.
package fsync
