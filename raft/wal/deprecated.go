package wal

// This file keeps the names of release 0.2.0 that have been replaced.

// ErrRetired is the former name of [ErrCorrupt].
//
// Deprecated: Use ErrCorrupt instead.
var ErrRetired = ErrCorrupt
