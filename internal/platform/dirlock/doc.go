// Package dirlock gives one process exclusive use of a directory.
//
// The package locks the directory itself rather than a lock file, so a crash cannot leave a stale
// lock behind. On systems without flock, [Supported] is false and [Lock] has no effect.
package dirlock
