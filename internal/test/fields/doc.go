// Package fields checks that every field of a struct reaches an output.
package fields
