package membership

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/memberlist"
)

// A Key is an AES-128, AES-192 or AES-256 key (16, 24 or 32 bytes) that all nodes of a cluster
// share.
type Key []byte

// NewKey generates a random 32-byte key.
func NewKey() Key {
	k := make(Key, 32)
	_, _ = rand.Read(k) // never fails
	return k
}

// ParseKey parses a base64-encoded key, as returned by [Key.String].
func ParseKey(text string) (Key, error) {
	b, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	if err != nil {
		return nil, fmt.Errorf("gossip key is not valid base64: %w", err)
	}
	if err := memberlist.ValidateKey(b); err != nil {
		return nil, fmt.Errorf("gossip key must be 16, 24 or 32 bytes long, got %d", len(b))
	}
	return b, nil
}

// String returns the key in base64. The result is secret.
func (k Key) String() string { return base64.StdEncoding.EncodeToString(k) }

// ID returns a hash that identifies the key without revealing it.
func (k Key) ID() KeyID {
	sum := sha256.Sum256(append([]byte("lockd gossip key "), k...))
	return KeyID(sum[:len(KeyID{})])
}

// A KeyID identifies a [Key].
type KeyID [8]byte

// ParseKeyID parses a key ID, as returned by [KeyID.String].
func ParseKeyID(text string) (id KeyID, err error) {
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != len(id) {
		// Omit text from the error, because it may be a secret key.
		return KeyID{}, fmt.Errorf("invalid key ID: expected %d hexadecimal digits", 2*len(id))
	}
	return KeyID(b), nil
}

// String returns the ID in hexadecimal.
func (id KeyID) String() string { return hex.EncodeToString(id[:]) }

// Errors returned by keyring operations.
var (
	// errNoKey is wrapped by the error for a key that is not in the keyring.
	errNoKey = errors.New("key is not in the keyring")
	// errPrimaryKey is wrapped by the error for an attempt to remove the primary key.
	errPrimaryKey = errors.New("cannot remove the primary key")
	// errRingFull indicates that the keyring has the maximum number of keys.
	errRingFull = fmt.Errorf("keyring is limited to %d keys: remove one first", maxKeys)
)

// A Keyring holds a node's gossip keys. The primary key encrypts, and all keys can decrypt. A
// Keyring is optionally backed by a file and is safe for concurrent use.
type Keyring struct {
	path string // empty for an in-memory keyring
	ring *memberlist.Keyring
}

// NewKeyring returns an in-memory keyring that contains k.
func NewKeyring(k Key) (*Keyring, error) { return newKeyring("", k) }

func newKeyring(path string, keys ...Key) (*Keyring, error) {
	if len(keys) == 0 {
		return nil, errors.New("keyring must contain at least one key")
	}
	if len(keys) > maxKeys {
		return nil, errRingFull
	}
	raw := make([][]byte, len(keys))
	for i, k := range keys {
		raw[i] = bytes.Clone(k)
	}
	ring, err := memberlist.NewKeyring(raw, raw[0])
	if err != nil {
		return nil, err
	}
	return &Keyring{path: path, ring: ring}, nil
}

// OpenKeyring loads the keyring file at path. If the file does not exist, OpenKeyring creates it
// with initialKey, or returns an error that wraps [fs.ErrNotExist] if initialKey is empty.
//
// If the file exists and initialKey is not empty, the file must contain that key. Keys must be
// changed by rotation, because a node with a different key would be isolated from its cluster.
func OpenKeyring(path string, initialKey Key) (*Keyring, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) && len(initialKey) > 0 {
		r, err := newKeyring(path, initialKey)
		if err != nil {
			return nil, err
		}
		return r, r.save()
	}
	if err != nil {
		return nil, fmt.Errorf("read gossip keyring: %w", err)
	}
	var list []string
	if err := json.Unmarshal(text, &list); err != nil {
		return nil, fmt.Errorf("gossip keyring %s is corrupt: %w", path, err)
	}
	keys := make([]Key, len(list))
	for i, s := range list {
		if keys[i], err = ParseKey(s); err != nil {
			return nil, fmt.Errorf("gossip keyring %s: %w", path, err)
		}
	}
	r, err := newKeyring(path, keys...)
	if err != nil {
		return nil, fmt.Errorf("gossip keyring %s: %w", path, err)
	}
	if len(initialKey) > 0 && !r.has(initialKey.ID()) {
		return nil, fmt.Errorf("the configured gossip key %s is not in %s: if \"lockd keyring list\" shows that the "+
			"other nodes use it, delete that file; otherwise configure their key, and change it only with "+
			"\"lockd keyring\"", initialKey.ID(), path)
	}
	return r, nil
}

// save atomically rewrites the keyring file, if there is one.
func (r *Keyring) save() error {
	if r.path == "" {
		return nil
	}
	var list []string
	for _, k := range r.ring.GetKeys() {
		list = append(list, Key(k).String())
	}
	text, err := json.Marshal(list)
	if err != nil {
		return err
	}
	return replaceFile(r.path, append(text, '\n'))
}

// replaceFile atomically and durably replaces a file with one that only its owner can read.
func replaceFile(path string, content []byte) (err error) {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*") // mode 0600
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(f.Name()))
		}
	}()
	_, err = f.Write(content)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err = os.Rename(f.Name(), path); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// Primary returns the ID of the key that is used for encryption.
func (r *Keyring) Primary() KeyID { return r.PrimaryKey().ID() }

// PrimaryKey returns a copy of the key that is used for encryption. The result is secret.
func (r *Keyring) PrimaryKey() Key { return bytes.Clone(r.ring.GetPrimaryKey()) }

// ids returns the IDs of all keys, starting with the primary key.
func (r *Keyring) ids() []KeyID {
	var ids []KeyID
	for _, k := range r.ring.GetKeys() {
		ids = append(ids, Key(k).ID())
	}
	return ids
}

func (r *Keyring) has(id KeyID) bool { return r.find(id) != nil }

func (r *Keyring) find(id KeyID) Key {
	for _, k := range r.ring.GetKeys() {
		if Key(k).ID() == id {
			return k
		}
	}
	return nil
}

// install adds a key. It does nothing if the key is already installed.
func (r *Keyring) install(k Key) error {
	switch {
	case r.has(k.ID()):
		return nil
	case len(r.ring.GetKeys()) >= maxKeys:
		return errRingFull
	}
	if err := r.ring.AddKey(bytes.Clone(k)); err != nil {
		return err
	}
	return r.save()
}

// use makes an installed key the primary key.
func (r *Keyring) use(id KeyID) error {
	k := r.find(id)
	if k == nil {
		return fmt.Errorf("%w: %s", errNoKey, id)
	}
	if err := r.ring.UseKey(k); err != nil {
		return err
	}
	return r.save()
}

// remove deletes a key. It does nothing if the key is not installed.
func (r *Keyring) remove(id KeyID) error {
	k := r.find(id)
	switch {
	case k == nil:
		return nil
	case id == r.Primary():
		return fmt.Errorf("%w: %s", errPrimaryKey, id)
	}
	if err := r.removeFromRing(k); err != nil {
		return err
	}
	return r.save()
}

// removeFromRing removes k from memberlist's keyring. Calling RemoveKey on any key but the last
// would shift an array that memberlist reads concurrently. removeFromRing therefore removes k and
// all keys after it, last to first, and then adds the later keys back. A packet that is encrypted
// with one of the later keys may be dropped in the meantime.
func (r *Keyring) removeFromRing(k Key) error {
	keys := slices.Clone(r.ring.GetKeys())
	i := slices.IndexFunc(keys, func(b []byte) bool { return bytes.Equal(b, k) })
	for _, b := range slices.Backward(keys[i:]) {
		if err := r.ring.RemoveKey(b); err != nil {
			return err
		}
	}
	for _, b := range keys[i+1:] {
		if err := r.ring.AddKey(b); err != nil {
			return err
		}
	}
	return nil
}
