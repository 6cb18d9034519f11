// Package help has the templates for the help text and the man pages of a cli.App.
//
// A command's Description ends with the line "Examples:" and a shell script without empty lines.
// The help text has the examples first, and a man page has them last, as man-pages(7) specifies. A
// word in back quotes in a flag's Usage is the placeholder for its value.
package help
