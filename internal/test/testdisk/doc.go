// Package testdisk provides real file systems that can lose power, fill up, slow down or hang. It
// requires root, loop devices and mkfs.ext4. Tests that use it are skipped unless LOCKD_ROOT=1 is
// set, as by "make soak SUITE=disk". With that set, a setup error fails the test.
package testdisk
