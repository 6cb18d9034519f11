// Package pipetest provides named pipes through which tests observe shell scripts. It is available
// only on Unix.
package pipetest
