// Package job shows how to test code that takes a lock. It needs no running node:
//
//	go test ./examples/testing
package job
