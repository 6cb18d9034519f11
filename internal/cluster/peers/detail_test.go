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

func TestDetailRoundTrip(t *testing.T) {
	largest := Detail{
		Name:    strings.Repeat("n", 64),
		Client:  strings.Repeat("a", maxDetailString),
		Nonce:   nodestore.Nonce{1, 2, 3},
		LowDisk: true,
		Voters:  make([]raft.PeerID, raft.MaxVoters),
	}
	for i := range largest.Voters {
		largest.Voters[i] = raft.PeerID{Node: raft.NodeID(1<<63 + uint64(i)), Incarnation: ^uint64(i)}
	}
	for _, d := range []Detail{{}, {Name: "n1", Client: "h:1"}, largest} {
		b := d.Encode()
		got, err := DecodeDetail(b)
		if diff := cmp.Diff(d, got, cmp.AllowUnexported(Detail{})); diff != "" || err != nil ||
			len(b) > tcp.MaxDetailBytes {
			t.Errorf("round trip of %d bytes: error %v, diff (-want +got):\n%s", len(b), err, diff)
		}
		for n := range b {
			if _, err := DecodeDetail(b[:n]); !errors.Is(err, errMalformedDetail) {
				t.Errorf("DecodeDetail of the first %d of %d bytes: got error %v, want errMalformedDetail",
					n, len(b), err)
			}
		}
		if _, err := DecodeDetail(append(b, 0)); !errors.Is(err, errMalformedDetail) {
			t.Errorf("DecodeDetail with a trailing byte: got error %v, want errMalformedDetail", err)
		}
	}
}
