// Package terminal detects terminals and controls their input mode and foreground process group.
package terminal
