package peers

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

func TestDetailIsWhatWasEncoded(t *testing.T) {
	full := Detail{
		Name: strings.Repeat("n", 64), Client: strings.Repeat("a", detailAddressMax), Nonce: nodestore.Nonce{1, 2, 3}, Low: true,
		Voters: make([]raft.PeerID, raft.MaxVoters),
	}
	for i := range full.Voters {
		full.Voters[i] = raft.PeerID{Node: raft.NodeID(1<<63 + uint64(i)), Incarnation: ^uint64(i)}
	}
	for _, d := range []Detail{{}, {Name: "n1", Client: "h:1"}, full} {
		b := d.Encode()
		got, err := DecodeDetail(b)
		if diff := cmp.Diff(d, got, cmp.AllowUnexported(Detail{})); diff != "" || err != nil || len(b) > tcp.MaxDetailBytes {
			t.Errorf("%d bytes, %v (-want +got):\n%s", len(b), err, diff)
		}
		for n := range b {
			if _, err := DecodeDetail(b[:n]); !errors.Is(err, errBadDetail) {
				t.Errorf("%d of %d bytes: %v", n, len(b), err)
			}
		}
		if _, err := DecodeDetail(append(b, 0)); !errors.Is(err, errBadDetail) {
			t.Errorf("a byte too many: %v", err)
		}
	}
}
