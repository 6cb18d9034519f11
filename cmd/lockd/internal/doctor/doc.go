// Package doctor implements the checks of "lockd doctor" and "lockd cluster status".
//
// The checks are methods of [Report]. They evaluate data that a running node has collected, except
// for [Report.Preflight], which examines the local host before a node starts.
package doctor
