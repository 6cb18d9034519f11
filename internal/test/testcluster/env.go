package testcluster

import (
	"os"
	"strconv"
	"testing"
)

// EnvInt returns the positive integer in an environment variable, or fallback if the variable is
// empty. Any other value fails the test.
func EnvInt(t testing.TB, variable string, fallback int) int {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return fallback
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("%s=%q is not a positive integer", variable, text)
	}
	return n
}
