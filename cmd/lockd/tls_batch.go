package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/lockd"
)

// certBatch collects the files of one command in memory, so that an error writes none of them.
type certBatch struct {
	*cmdContext
	dir   string
	days  int // 0 selects the default for each kind of certificate
	now   time.Time
	ca    *certs.Authority
	newCA bool // the batch creates the CA
	files []outputFile
}

// newCertBatch validates the flags that all certificate commands share.
func (c *cmdContext) newCertBatch() (*certBatch, error) {
	for _, name := range []string{"cacert", "cert", "key"} {
		if slices.Contains(c.given, name) {
			return nil, c.usageErrorf("--%s is for connecting to a cluster and has no effect on this command", name)
		}
	}
	b := &certBatch{cmdContext: c, dir: c.flags.String("dir"), now: time.Now().UTC()}
	if b.dir == "" {
		return nil, c.usageErrorf("--dir is empty")
	}
	if c.flags.IsSet("days") {
		var err error
		if b.days, err = strconv.Atoi(c.flags.String("days")); err != nil || b.days < 1 || b.days > maxDays {
			return nil, c.usageErrorf("invalid --days %q: use a number from 1 to %d", c.flags.String("days"), maxDays)
		}
	}
	return b, nil
}

func (b *certBatch) path(name string) string { return filepath.Join(b.dir, name) }

func (b *certBatch) expiry(defaultDays int) time.Time {
	return b.now.AddDate(0, 0, cmp.Or(b.days, defaultDays)).Truncate(time.Second)
}

// cluster returns the cluster name from the flag, the CA or the default, in that order.
func (b *certBatch) cluster() string {
	name := b.flags.String("cluster-name")
	if name == "" && b.ca != nil {
		name = b.ca.Cluster()
	}
	return cmp.Or(name, lockd.DefaultClusterName)
}

// caFiles returns the paths of the CA's certificate and key.
func (b *certBatch) caFiles() (cert, key string) {
	cert = cmp.Or(b.flags.String("ca"), b.path(caName+".pem"))
	return cert, cmp.Or(b.flags.String("ca-key"), filepath.Join(filepath.Dir(cert), caName+".key"))
}

func (b *certBatch) loadCA() (err error) {
	b.ca, err = certs.LoadAuthority(b.caFiles())
	if errors.Is(err, fs.ErrNotExist) {
		return &failure{
			code: exitFailure, err: fmt.Errorf("load CA: %w", err),
			hint: "use --dir to select the directory of the CA, or create a CA with: lockd tls ca",
		}
	}
	return err
}

func (b *certBatch) createCA(notAfter time.Time) error {
	ca, issued, err := certs.NewAuthority(b.cluster(), notAfter)
	if err != nil {
		return b.classify(err)
	}
	b.ca, b.newCA = ca, true
	b.addPair(caName, issued, false)
	return nil
}

func (b *certBatch) addNode(node nodeSpec) (*certs.Issued, error) {
	hosts := slices.Concat(node.hosts, b.flags.StringSlice("host"))
	issued, err := b.ca.IssueNode(b.cluster(), node.name, hosts, b.expiry(defaultCertDays))
	if err != nil {
		return nil, b.classify(err)
	}
	return issued, b.addLeaf(node.name, issued)
}

func (b *certBatch) addClient(name string) error {
	issued, err := b.ca.IssueClient(name, b.expiry(defaultCertDays))
	if err != nil {
		return b.classify(err)
	}
	return b.addLeaf(name, issued)
}

// addLeaf adds the files of a node or client. Even --force cannot replace a CA or a gossip key, or
// reuse the name of a node for a client or the reverse.
func (b *certBatch) addLeaf(name string, issued *certs.Issued) error {
	if strings.EqualFold(name, caName) || strings.EqualFold(name+".key", gossipKeyFile) {
		return b.usageErrorf("invalid name %q: the file name %s.key is reserved", name, name)
	}
	path := b.path(name + ".pem")
	if old, err := certs.ReadCertificates(path); err == nil && certKind(old[0]) != certKind(issued.Certificate) {
		return b.usageErrorf("%s is a %s; choose another name", path, certKind(old[0]))
	}
	if _, caKey := b.caFiles(); isSamePath(caKey, b.path(name+".key")) {
		return b.usageErrorf("%s is the key of the CA; choose another name", caKey)
	}
	b.warnIfShortened(path, issued, defaultCertDays)
	b.addPair(name, issued, b.flags.Bool("force"))
	return nil
}

func (b *certBatch) addPair(name string, issued *certs.Issued, replace bool) {
	b.files = append(b.files,
		certFile(b.path(name+".pem"), issued, replace),
		outputFile{
			Path: b.path(name + ".key"), Kind: "private key", Secret: true, data: issued.KeyPEM, replace: replace,
		})
}

// renew adds a replacement for the first certificate in a file.
func (b *certBatch) renew(file string) error {
	old, err := certs.ReadCertificates(file)
	if err != nil {
		return err
	}
	days := defaultCertDays
	if old[0].IsCA {
		days = defaultCADays
	}
	issued, err := b.ca.Renew(old[0], b.expiry(days))
	if err != nil {
		return fmt.Errorf("renew %s: %w", file, err)
	}
	b.warnIfShortened(file, issued, days)
	renewed := certFile(file, issued, true)
	if renewed.data, err = certs.ReplaceFirst(file, issued.Certificate); err != nil {
		return err
	}
	renewed.Secret = bytes.Contains(renewed.data, []byte("PRIVATE KEY"))
	b.files = append(b.files, renewed)
	return nil
}

func (b *certBatch) warnIfShortened(file string, issued *certs.Issued, defaultDays int) {
	if notAfter := issued.Certificate.NotAfter; notAfter.Before(b.expiry(defaultDays)) {
		b.say("%s expires early, with the CA, on %s", file, notAfter.Format(time.DateOnly))
	}
}

// classify turns an invalid name or host into a usage error.
func (b *certBatch) classify(err error) error {
	if errors.Is(err, certs.ErrInvalid) {
		return b.usageErrorf("%v", err)
	}
	return err
}

// commit writes the files and lists them on standard output.
func (b *certBatch) commit() error {
	if err := writeAll(b.files); errors.Is(err, fs.ErrExist) {
		hint := "no files were written; use --force to replace the existing ones"
		switch {
		case b.newCA && b.flags.Command.Name == "setup":
			hint = "no files were written; to add nodes to the existing cluster, pass --join with the addresses " +
				"of its nodes\nto create another cluster with a new CA, use another --dir"
		case b.newCA:
			hint = "no files were written; use another --dir for a new CA"
		}
		return &failure{code: exitFailure, err: err, hint: hint}
	} else if err != nil {
		return err
	}
	l := b.list("FILE", "CONTENT", "SECRET", "EXPIRES")
	for _, f := range b.files {
		secret, expires := "no", "-"
		if f.Secret {
			secret = "yes"
		}
		if !f.NotAfter.IsZero() {
			expires = f.NotAfter.Format(time.DateOnly)
		}
		if err := l.add(f, f.Path, f.Kind, secret, expires); err != nil {
			return err
		}
	}
	return l.end()
}
