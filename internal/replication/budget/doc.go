// Package budget says how full a node is, and who takes most. Where there is no room for more, in memory or on a disk, it says why what makes the
// state grow is refused.
package budget
