package config

import "errors"

// CheckDataDirSupport returns an error, because the log and the checkpoint need to sync and lock
// directories in ways that Windows does not support.
func CheckDataDirSupport() error {
	return errors.New("data directories are not supported on Windows; use --dev, or run the node on Linux")
}
