package kubernetes

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/test/docgen"
)

func exampleLease() *lease {
	at := time.Date(2026, 1, 2, 3, 4, 5, 678901000, time.UTC)
	return &lease{
		Kind: leaseKind, APIVersion: groupVersion,
		Metadata: objectMeta{
			Name: "job", Namespace: "ns", UID: "uid", ResourceVersion: "7", CreationTimestamp: at.Truncate(time.Second),
			Labels: map[string]string{"b": "", "a": "1"}, Annotations: map[string]string{"note": "é"},
			OwnerReferences: []ownerReference{
				{APIVersion: "v1", Kind: "Pod", Name: "p", UID: "u", Controller: new(false)},
			},
		},
		Spec: leaseSpec{
			HolderIdentity: "a", LeaseDurationSeconds: 15, LeaseTransitions: 3,
			AcquireTime: microTime{at}, RenewTime: microTime{at.Add(time.Minute)},
		},
	}
}

// The tests in integrations/leases compare the encoding with the output of k8s.io/api.
func TestProtobufEncodingIsStable(t *testing.T) {
	const file = "testdata/lease.hex"
	encoded := exampleLease().marshalProtobuf()
	if docgen.Rewrite() {
		if err := os.WriteFile(file, []byte(hex.Dump(encoded)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), hex.Dump(encoded)); diff != "" {
		t.Errorf("the encoding differs from %s:\n%s", file, diff)
	}
	expectDecoded(t, encoded, exampleLease())
}

func expectDecoded(t *testing.T, body []byte, want *lease) {
	t.Helper()
	got := new(lease)
	if err := got.unmarshalProtobuf(body); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(lease{})); diff != "" {
		t.Errorf("decoded Lease differs:\n%s", diff)
	}
}

func TestMalformedProtobufIsRejected(t *testing.T) {
	spec := func(m message) []byte { return envelope(typeMeta{}, message{}.bytes(2, m)) }
	for want, body := range map[string][]byte{
		"unexpected EOF":       exampleLease().marshalProtobuf()[:100],
		"unexpected wire type": spec(message{}.int(1, 1)),
		"invalid UTF-8":        spec(message{}.string(1, "\xff")),
		"out of range":         spec(message{}.bytes(3, message{}.int(1, 1<<62))),
		"groups":               spec(message{0x7b, 0x7c}),
		"content encoding":     message(protobufMagic).string(3, "gzip"),
	} {
		if err := new(lease).unmarshalProtobuf(body); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("decode %q: got %v, want %q", body, err, want)
		}
	}
}

func FuzzUnmarshalProtobuf(f *testing.F) {
	f.Add(exampleLease().marshalProtobuf())
	f.Fuzz(func(t *testing.T, body []byte) {
		l := new(lease)
		if l.unmarshalProtobuf(body) != nil {
			return
		}
		// Responses never contain these fields, because validation rejects them.
		l.Metadata.Finalizers, l.Spec.Strategy, l.Spec.PreferredHolder = nil, "", ""
		expectDecoded(t, l.marshalProtobuf(), l)
	})
}
