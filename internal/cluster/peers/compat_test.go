package peers_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

const serverAddress = "server:7401"

// releasedTexts contains the substrings that lockd 0.1.0 and 0.2.0 send and match. They are spelled
// out here so that a change to the constants fails the tests.
var releasedTexts = map[nodetypes.ErrorCode]string{
	nodetypes.CodeNotLeader:       "this node does not lead any more",
	nodetypes.CodeNoLeader:        "no leader is known",
	nodetypes.CodeRemoved:         "this node was removed from its cluster",
	nodetypes.CodeSeedUnreachable: "no node is met there",
}

type handlerFunc = func(context.Context, tcp.Caller, []byte) ([]byte, error)

// currentHandler returns a handler that fails with err, like a node of the current version.
func currentHandler(err error) handlerFunc {
	return func(_ context.Context, _ tcp.Caller, body []byte) ([]byte, error) {
		var req peers.Request
		if err := json.Unmarshal(body, &req); err != nil {
			return nil, err
		}
		return peers.EncodeResponse(&req, peers.Response{}, err)
	}
}

// legacyHandler returns a handler that fails with message, like a node of version 0.2.0.
func legacyHandler(message string) handlerFunc {
	return func(context.Context, tcp.Caller, []byte) ([]byte, error) { return nil, errors.New(message) }
}

// startServer serves handler at serverAddress and returns a transport that can connect to it.
func startServer(t *testing.T, handler handlerFunc) *tcp.Transport {
	t.Helper()
	network := fakenet.New()
	start := func(name string, node raft.NodeID) *tcp.Transport {
		host := network.Host(name)
		listener, err := host.Listen(":7401")
		if err != nil {
			t.Fatal(err)
		}
		transport, err := tcp.New(tcp.Options{
			Cluster: [16]byte{1}, Self: raft.PeerID{Node: node, Incarnation: 1},
			Listener: listener, Dial: host.Dial, Advertise: name + ":7401", Answer: handler,
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = transport.Close() })
		return transport
	}
	start("server", 1)
	return start("client", 2)
}

// checkRejection sends a request to handler and checks the code and message of the error.
func checkRejection(t *testing.T, handler handlerFunc, wantCode nodetypes.ErrorCode, wantMessage string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		_, err := peers.Call(t.Context(), startServer(t, handler), serverAddress, peers.Request{Health: true})
		if got := peers.CodeOf(err); got != wantCode {
			t.Errorf("CodeOf(%v) = %q, want %q", err, got, wantCode)
		}
		if rejected, ok := errors.AsType[*tcp.HandlerError](err); !ok || rejected.Reason != wantMessage {
			t.Errorf("got error %v, want a rejection with message %q", err, wantMessage)
		}
	})
}

func TestErrorCodeIsIndependentOfMessage(t *testing.T) {
	// The message would be classified as CodeRemoved if it came from an old node.
	message := "unrelated: " + releasedTexts[nodetypes.CodeRemoved]
	for _, code := range []nodetypes.ErrorCode{nodetypes.CodeNotLeader, nodetypes.CodeTLSMismatch, "future_code", ""} {
		checkRejection(t, currentHandler(peers.WithCode(code, errors.New(message))), code, message)
	}
	removed := peers.WithCode(nodetypes.CodeRemoved, errors.New("gone"))
	checkRejection(t, currentHandler(removed), nodetypes.CodeRemoved, "gone")
}

func TestErrorCodeIsDerivedFromMessageOfOldNode(t *testing.T) {
	for code, text := range releasedTexts {
		message := text + "; details"
		checkRejection(t, legacyHandler(message), code, message)
	}
	checkRejection(t, legacyHandler("disk full"), "", "disk full")
}

func TestOldNodeReceivesLegacyText(t *testing.T) {
	for code, text := range releasedTexts {
		for _, message := range []string{"new message", text + ": new message"} {
			synctest.Test(t, func(t *testing.T) {
				client := startServer(t, currentHandler(peers.WithCode(code, errors.New(message))))
				_, err := client.Call(t.Context(), serverAddress, []byte(`{"health":true}`))
				if want := text + ": new message"; err == nil || !strings.HasSuffix(err.Error(), "7401: "+want) {
					t.Errorf("code %s: got error %v, want %q", code, err, want)
				}
			})
		}
	}
}

func TestCodeOf(t *testing.T) {
	removed := peers.WithCode(nodetypes.CodeRemoved, errors.New("gone"))
	for _, test := range []struct {
		err  error
		want nodetypes.ErrorCode
	}{
		{nil, ""},
		{peers.WithCode(nodetypes.CodeRemoved, nil), ""},
		{errors.New(peers.LegacyRemoved), ""},
		{errors.Join(context.Canceled, fmt.Errorf("wrapped: %w", removed)), nodetypes.CodeRemoved},
		{peers.WithCode(nodetypes.CodeNoLeader, removed), nodetypes.CodeNoLeader},
		{fmt.Errorf("dial: %w", &tcp.TLSError{Address: serverAddress}), nodetypes.CodeTLSMismatch},
	} {
		if got := peers.CodeOf(test.err); got != test.want {
			t.Errorf("CodeOf(%v) = %q, want %q", test.err, got, test.want)
		}
	}
}
