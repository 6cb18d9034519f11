package testcluster

import (
	"testing"

	"github.com/lockd/lockd/internal/test/seeds"
)

// EnvInt calls [seeds.EnvInt].
func EnvInt(t testing.TB, variable string, fallback int) int {
	t.Helper()
	return seeds.EnvInt(t, variable, fallback)
}
