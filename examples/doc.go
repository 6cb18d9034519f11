// Package examples contains complete programs to copy, one directory per topic, in Go, Java,
// Python and TypeScript. There is nothing to import.
package examples
