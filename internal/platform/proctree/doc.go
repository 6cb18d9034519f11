// Package proctree runs a command so that all that it started can be ended: also what runs in a session of its own, and also when the
// program that runs the command is killed.
//
// Between that program and the command stands a guardian: the program, started again. It is the parent that the system gives to every
// orphan below it (on Linux, a subreaper), so nothing that the command starts gets away from it. It is told until when the command may
// run, and kills everything at that time, when it is told to, and when the connection to the program ends.
//
// Other systems have no such parents: there the guardian ends the process group of the command. Windows has no guardian: the command
// alone is killed.
package proctree
