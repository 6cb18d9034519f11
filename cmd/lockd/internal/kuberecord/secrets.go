package kuberecord

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/membership"
)

// A secret is a Kubernetes Secret. Like the record, it has no labels.
type secret struct {
	APIVersion string            `json:"apiVersion"`
	Kind       string            `json:"kind"`
	Metadata   metadata          `json:"metadata"`
	Data       map[string][]byte `json:"data"`
}

func newSecret(name string, files map[string][]byte) secret {
	return secret{APIVersion: "v1", Kind: "Secret", Metadata: metadata{Name: name}, Data: files}
}

// EnsureSecrets creates the Secrets of the installation that do not exist. It never changes an
// existing one, and any number of pods can call it concurrently. A call that fails can be repeated.
//
// EnsureSecrets fails if new keys would split a cluster or lock out its clients. dataDir is the
// data directory of the calling pod.
func (i Installation) EnsureSecrets(ctx context.Context, api API, dataDir string) error {
	return api.withClient(func(c *client) error {
		// Read the clients' Secret first, because another pod writes it last.
		_, err := c.get(ctx, secrets, i.clientName())
		hasClientSecret := err == nil
		if err != nil && !errors.Is(err, errNotFound) {
			return err
		}
		var generated secret
		err = c.read(ctx, secrets, i.generatedName(), &generated)
		if errors.Is(err, errNotFound) {
			if hasClientSecret {
				return fmt.Errorf("the Secret %s is missing, and a new one would not match the Secret %s: "+
					"restore the former, or delete the latter", i.generatedName(), i.clientName())
			}
			generated, err = i.createGenerated(ctx, c, dataDir)
		}
		if err != nil || hasClientSecret {
			return err
		}
		return c.createSecret(ctx, i.clientSecret(generated.Data))
	})
}

// createGenerated creates the generated Secret, unless a cluster depends on other settings.
func (i Installation) createGenerated(ctx context.Context, c *client, dataDir string) (secret, error) {
	const remedy = "set insecure=true if the cluster is open, or else the secrets values that it had"
	statefulSet, err := c.get(ctx, statefulSets, i.Name)
	if err != nil {
		return secret{}, err
	}
	if statefulSet.Status.ReadyReplicas > 0 {
		return secret{}, fmt.Errorf("other pods run without the Secret %s, so this pod could not join them: %s",
			i.generatedName(), remedy)
	}
	gossipKey, isNew, err := chooseGossipKey(dataDir)
	if err != nil {
		return secret{}, err
	}
	if _, err := os.Stat(filepath.Join(dataDir, nodestore.IdentityFile)); err == nil && isNew {
		return secret{}, fmt.Errorf("this pod has run without encryption, "+
			"and new Secrets would lock out its clients: %s", remedy)
	}
	files, err := i.generate(c.namespace, gossipKey)
	if err != nil {
		return secret{}, err
	}
	generated := newSecret(i.generatedName(), files)
	if err = c.createSecret(ctx, generated); errors.Is(err, errConflict) { // another pod was first
		generated = secret{}
		err = c.read(ctx, secrets, i.generatedName(), &generated)
	}
	return generated, err
}

// EnsureGossipSecret is like [Installation.EnsureSecrets], for an installation that lacks only a
// gossip key. A running cluster can adopt that key, because Raft and clients do not depend on it.
func (i Installation) EnsureGossipSecret(ctx context.Context, api API, dataDir string) error {
	name := i.generatedName() + "-gossip"
	return api.withClient(func(c *client) error {
		if _, err := c.get(ctx, secrets, name); !errors.Is(err, errNotFound) {
			return err
		}
		key, _, err := chooseGossipKey(dataDir)
		if err != nil {
			return err
		}
		return c.createSecret(ctx, newSecret(name, map[string][]byte{gossipKeyKey: []byte(key.String())}))
	})
}

// chooseGossipKey returns the key in a data directory, or else a new one. A node does not start
// with a key that its keyring lacks.
func chooseGossipKey(dataDir string) (key membership.Key, isNew bool, err error) {
	keyring, err := membership.OpenKeyring(filepath.Join(dataDir, nodestore.KeyringFile), nil)
	if errors.Is(err, fs.ErrNotExist) {
		return membership.NewKey(), true, nil
	}
	if err != nil {
		return nil, false, err
	}
	return keyring.PrimaryKey(), false, nil
}

// createSecret fails with errConflict if the Secret exists with other values, because each request
// has its own field manager.
func (c *client) createSecret(ctx context.Context, s secret) error {
	return c.apply(ctx, secrets, s.Metadata.Name, s, "fieldManager=lockd-"+rand.Text())
}
