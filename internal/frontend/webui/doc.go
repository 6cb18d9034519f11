// Package webui is what a browser shows of a node: the cluster, its locks, and who waits for them.
//
// The files in ui are static and stand in the binary as they are in the source. They ask for nothing but themselves and the JSON API of the same port,
// which decides what the one who looks may see and do. shapes.d.ts has the types of its answers, for `make page`, which checks the scripts.
package webui
