package x

import "testing"

func TestPage(t *testing.T) { t.Run("first", nil) }
