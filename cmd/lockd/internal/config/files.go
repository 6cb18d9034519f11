package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/platform/textfile"
	"github.com/lockd/lockd/internal/security/access"
)

// IsNewNode reports whether the node starts without stored state.
func (c *Config) IsNewNode() bool {
	entries, err := os.ReadDir(c.DataDir)
	if c.Dev || errors.Is(err, fs.ErrNotExist) {
		return true
	}
	return err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" })
}

// CheckFiles returns the errors in the access rules, the gossip key and the syntax of the TLS files.
// Use it if the settings are invalid, to report these errors too. Otherwise Node reports them.
func (c *Config) CheckFiles() error {
	_, err := c.readGossipKey()
	errs := []error{err, c.checkAccessFile()}
	for _, path := range tlsFiles(&c.Values) {
		if path != "" {
			_, err := textfile.ReadPEM(path)
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

func (c *Config) checkAccessFile() error {
	if c.AccessFile == "" {
		return nil
	}
	if _, err := access.Open(c.AccessFile); err != nil {
		return fmt.Errorf("access_file: %w", err)
	}
	return nil
}

// readGossipKey returns the content of the gossip key file, or "" if the setting is empty.
func (c *Config) readGossipKey() (string, error) {
	if c.GossipKeyFile == "" {
		return "", nil
	}
	text, err := textfile.Read(c.GossipKeyFile)
	if err != nil {
		return "", fmt.Errorf("gossip_key_file: %w", err)
	}
	key := strings.TrimSpace(string(text))
	if key == "" {
		return "", fmt.Errorf("gossip_key_file: %s is empty; create a key with: lockd keyring generate",
			c.GossipKeyFile)
	}
	return key, nil
}
