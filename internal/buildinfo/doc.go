// Package buildinfo defines lockd's version number and identifies the running build.
package buildinfo
