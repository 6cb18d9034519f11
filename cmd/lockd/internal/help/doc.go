// Package help formats the help text and the man pages of a cli.App.
//
// A command's Description may end with the line "Examples:" and a shell script, which is printed
// after the flags. A word in back quotes in a flag's Usage is the placeholder for its value.
package help
