// Cmd writes the clockskew build overlay to a directory and prints the path to pass to "go build
// -overlay".
//
//	go run ./internal/test/clockskew/cmd DIR
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"github.com/lockd/lockd/internal/test/clockskew"
)

func main() {
	if err := run(context.Background(), os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "clockskew:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	if len(args) != 1 {
		return errors.New("expected one argument: the output directory")
	}
	goroot, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return fmt.Errorf("go env GOROOT: %w", err)
	}
	overlay, err := clockskew.Overlay(strings.TrimSpace(string(goroot)), args[0])
	if err == nil {
		_, err = fmt.Fprintln(out, overlay)
	}
	return err
}
