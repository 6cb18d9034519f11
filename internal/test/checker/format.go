package checker

import (
	"fmt"

	"github.com/lockd/lockd/internal/locktable"
)

// formatCommand returns a human-readable form of an encoded command.
func formatCommand(data []byte) string {
	if len(data) == 0 {
		return "no command"
	}
	cmd, err := locktable.Decode(data)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%T%+v", cmd, cmd)[len("*locktable."):]
}
