package wire_test

import (
	"bytes"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// examples returns one message of each type. The golden file and the specification are generated
// from these messages, so changing a value changes both.
func examples() []wire.Message {
	ref := wire.Ref{ID: filledID(0xa1), Index: 1201}
	request := func(seq, acked uint64, ackedWaits ...uint64) wire.Request {
		return wire.Request{Session: ref, Seq: seq, Acked: acked, AckedWaits: ackedWaits}
	}
	trace := wire.TraceContext(bytes.Join([][]byte{
		bytes.Repeat([]byte{0x4b}, 16), bytes.Repeat([]byte{0x00, 0xf0}, 4), {1},
	}, nil))
	const token, clock, lease = 897648164864, 86_400 * time.Second, 0xb2
	granted := wire.Outcome{
		Code:          wire.Granted,
		Token:         token,
		Floor:         token,
		WaitersBehind: 2,
		PreviousHold:  locktypes.HoldEnd{How: locktypes.Expired, Token: token - 1},
	}
	nodes := []wire.Node{
		{ID: 7, Name: "a", Address: "127.0.0.1:7400", Voter: true},
		{ID: 8, Name: "b", Address: "127.0.0.1:7410"},
	}
	holder := wire.Holder{
		Token:     token,
		Session:   ref,
		Owner:     3,
		Mode:      locktypes.Exclusive,
		GrantedAt: clock,
		Levels:    1,
		Names:     []string{"jobs/nightly"},
		Value:     []byte("v"),
		Metadata:  []byte{0x90},
	}
	waiter := wire.Waiter{
		Session:  wire.Ref{ID: filledID(0xa2), Index: 1202},
		Seq:      4,
		Owner:    1,
		Mode:     locktypes.Exclusive,
		QueuedAt: clock + time.Second,
		Deadline: wire.Forever,
		Names:    []string{"jobs/nightly"},
	}
	return []wire.Message{
		&wire.Hello{
			Magic:      wire.Magic,
			MinVersion: 1,
			MaxVersion: 1,
			Role:       wire.RoleClient,
			Agent:      "example/1.0",
			Credential: []byte("secret"),
		},
		&wire.Welcome{
			Version:     1,
			Cluster:     filledID(0xc1),
			Incarnation: filledID(0xc2),
			Node:        7,
			BootID:      99,
			Clock:       clock,
			Leader:      8,
			Nodes:       nodes,
			Limits: wire.Limits{
				Frame:       wire.MaxFrameSize,
				InFlight:    1024,
				Name:        512,
				Names:       64,
				Value:       65536,
				Metadata:    4096,
				Window:      1024,
				MinTTL:      time.Second,
				MaxTTL:      10 * time.Minute,
				MinLeaseTTL: time.Second,
				MaxLeaseTTL: 720 * time.Hour,
				MaxWait:     720 * time.Hour,
				MaxDelay:    time.Minute,
			},
		},
		&wire.Goodbye{Code: wire.WrongCluster, Text: "this node belongs to another cluster"},
		&wire.KeepAlive{Session: ref, Number: 12},
		&wire.KeepAliveResponse{Session: ref, Number: 12, Result: wire.Renewed, Index: 1310, Clock: clock},

		&wire.Open{ID: 1, Session: ref.ID, TTL: 15 * time.Second},
		&wire.Close{ID: 9, Session: ref},
		&wire.Acquire{
			ID: 2, Trace: trace, Request: request(1, 0), Names: []string{"jobs/nightly"}, Mode: locktypes.Exclusive,
			Wait: wire.Forever, Owner: 3, Delay: 5 * time.Second, Value: []byte("v"),
		},
		&wire.Release{ID: 4, Request: request(2, 1, 1), Name: "jobs/nightly", Token: token},
		&wire.Cancel{ID: 5, Request: request(4, 2), Target: 3, Name: "jobs/nightly"},
		&wire.SetValue{
			ID:      6,
			Request: request(5, 4),
			Name:    "jobs/nightly",
			Token:   token,
			Value:   []byte("127.0.0.1:80"),
		},
		&wire.RenewLease{ID: 1, Name: "jobs/nightly", Lease: filledID(lease), Token: token, TTL: time.Hour},
		&wire.ReleaseLease{ID: 2, Name: "jobs/nightly", Lease: filledID(lease), Token: token},
		&wire.TakeLease{
			ID:       3,
			Name:     "jobs/nightly",
			Lease:    filledID(lease),
			Token:    token,
			NewLease: filledID(lease + 1),
			TTL:      time.Hour,
		},
		&wire.Break{
			ID:       13,
			Name:     "jobs/nightly",
			Token:    token,
			Operator: "ann@ops",
			Reason:   "it hangs",
			Grace:    30 * time.Second,
		},
		&wire.SetSlots{ID: 14, Name: "jobs/pool", Limit: 5},
		&wire.Nominate{ID: 15, Request: request(6, 5), Name: "jobs/nightly", Token: token, Successor: 1202, Waiter: 4},
		&wire.Ready{ID: 16, Request: request(7, 6), Target: 1},
		&wire.UpdateKeys{ID: 17, Request: request(8, 7), Keys: []wire.KeyUpdate{
			{Name: "jobs/daily", Action: locktypes.KeyPut, TTL: 8 * time.Second, Value: []byte("3fa9c2")},
			{Name: "jobs/nightly", InUse: true, Token: token, Action: locktypes.KeyDelete},
		}},
		&wire.CheckTokens{ID: 7, Tokens: []wire.Token{{Name: "jobs/nightly", Token: token}}},
		&wire.Get{ID: 8, Name: "jobs/nightly", MaxEntries: 10},
		&wire.List{ID: 9, Stale: true, Prefix: "jobs/", After: "jobs/daily", Limit: 100},
		&wire.GetSession{ID: 10, Session: wire.Ref{ID: ref.ID}},
		&wire.ListSessions{ID: 11, After: 1200, Limit: 100},
		&wire.Status{ID: 12},
		&wire.CheckCertificate{ID: 15, Chain: [][]byte{{0x30, 0x00}}},
		&wire.CloseOnDisconnect{ID: 16, Session: ref, Holds: []wire.FinalRelease{{
			Name: "jobs/nightly", Token: token,
			Options: []wire.Option{{Tag: locktypes.TagOutcome, Number: uint64(locktypes.Interrupted), Droppable: true}},
		}}, Origin: "10.0.0.7:50412"},
		&wire.History{ID: 13, Name: "jobs/nightly"},
		&wire.Top{ID: 14, Limit: 20},
		&wire.Watch{ID: 13, Name: "jobs/", Prefix: true, Incarnation: filledID(0xc2), Index: 1309, Position: 1},
		&wire.ReadKey{ID: 18, Name: "jobs/nightly", Earlier: []wire.KeyVersion{{Name: "jobs/daily"}}},
		&wire.ListJobs{ID: 19, Prefix: "jobs/"},
		&wire.ForgetJob{ID: 20, Name: "jobs/nightly"},
		&wire.SetPool{ID: 21, Name: "accounts", Config: locktypes.PoolConfig{Items: []string{"a", "b"}}},
		&wire.GetPool{ID: 22, Name: "accounts"},
		&wire.ListPools{ID: 23},

		&wire.WaitOver{Session: ref, Seq: 1, Index: 1311, Clock: clock, Outcome: granted},
		&wire.Revoked{
			Session:   ref,
			Name:      "jobs/nightly",
			Token:     token,
			EndReason: locktypes.Broken,
			Index:     1312,
			Clock:     clock,
		},
		&wire.SessionEnded{Session: ref, EndReason: locktypes.Expired, Index: 1313, Clock: clock},
		&wire.Changed{
			Kind:      locktypes.HoldEnded,
			Index:     1313,
			Position:  1,
			Clock:     clock,
			Name:      "jobs/nightly",
			Session:   ref,
			Owner:     3,
			Mode:      locktypes.Exclusive,
			StartedAt: clock - time.Minute,
			Token:     token,
			EndReason: locktypes.Expired,
			Value:     []byte("v"),
			Metadata:  []byte{0x90},
		},
		&wire.Resync{Reason: wire.ResyncBehind, Index: 1313},
		&wire.Nodes{Leader: 7, Nodes: nodes},
		&wire.NoQuorum{Elapsed: 1500 * time.Millisecond},
		&wire.DiskStalled{Text: "writes on n1 are too slow"},
		&wire.Throttle{Limit: 12},
		&wire.Nominated{Session: ref, Seq: 1, Name: "jobs/nightly", Index: 1315, Clock: clock},
		&wire.SuccessorReady{Session: ref, Name: "jobs/nightly", Token: token, Index: 1316, Clock: clock},

		&wire.Digest{Batch: 31, KeepAlives: []wire.KeepAlive{{Session: ref, Number: 12, Age: 40 * time.Millisecond}}},
		&wire.DigestResponse{
			Batch:         31,
			Index:         1310,
			Clock:         clock,
			Confirmations: []wire.Confirmation{{Session: ref, Number: 12, Result: wire.Renewed}},
		},
		&wire.Disconnected{Sessions: []wire.Ref{ref}},
		&wire.GetLiveness{Batch: 33, Sessions: []wire.Ref{ref}, WriteTime: time.Millisecond},
		&wire.LivenessResponse{Batch: 33, Clock: clock, Sessions: []wire.Liveness{
			{State: locktypes.Connected, KeepAliveAge: time.Second, ExpiresIn: 14 * time.Second},
		}},
		&wire.Forward{Batch: 32, Commands: []wire.Command{{Data: []byte{1, 4, 0, 0, 0, 0, 0, 0, 0, 0, 3}}}},
		&wire.Forwarded{Batch: 32, Clock: clock, Load: wire.Load{Latency: 2e6, Target: 1e8}, Results: []wire.Result{
			{
				Position: 0,
				Index:    1311,
				NoEffect: true,
				Outcome:  granted,
			},
			{Position: 1, Outcome: wire.Outcome{Code: wire.Interrupted}},
		}},

		&wire.Reply{ID: 2, Index: 1309, Clock: clock, Outcome: wire.Outcome{Code: wire.Queued, WaitersAhead: 1}},
		&wire.Failure{
			ID:         2,
			Code:       wire.Overloaded,
			NoEffect:   true,
			RetryAfter: 50 * time.Millisecond,
			Text:       "too many requests wait",
		},
		&wire.TokensReply{
			ID:     7,
			Index:  1314,
			Clock:  clock,
			Checks: []locktypes.Check{{Validity: locktypes.Valid, Newest: token, Floor: token}},
		},
		&wire.LockReply{ID: 8, Index: 1314, Clock: clock, Found: true, Lock: wire.Lock{
			Name:         "jobs/nightly",
			HolderCount:  1,
			WaiterCount:  1,
			Floor:        token,
			NewestToken:  token,
			PreviousHold: granted.PreviousHold,
			Holders:      []wire.Holder{holder},
			Waiters:      []wire.Waiter{waiter},
		}},
		&wire.ListReply{ID: 9, Index: 1300, Clock: clock, Age: 80 * time.Millisecond, More: true, Locks: []wire.Summary{
			{Name: "jobs/nightly", HolderCount: 1, WaiterCount: 1, NewestToken: token},
		}},
		&wire.SessionReply{
			ID:       10,
			Index:    1314,
			Clock:    clock,
			Sessions: []wire.Session{{Ref: ref, TTL: 15 * time.Second}},
		},
		&wire.StatusReply{
			ID:               12,
			Index:            1314,
			Clock:            clock,
			Node:             7,
			Leader:           8,
			Term:             3,
			Commit:           1314,
			Locks:            1,
			Sessions:         2,
			Agent:            "lockd/0.1",
			HTTP:             "127.0.0.1:7403",
			EmbargoRemaining: time.Minute,
			Removed:          true,
			ClusterVersion:   1,
			UpgradeBlockers:  []string{"n3: lockd/0.1 applies version 1"},
			Budgets: []wire.Budget{{Name: "state", Used: 800, Limit: 1000, Consumers: []wire.BudgetConsumer{
				{Used: 600, Session: ref, Metadata: []byte("m")}, {Used: 700, Prefix: "jobs/"},
			}}},
		},
		&wire.HistoryReply{ID: 13, Index: 1314, Window: time.Hour, Holds: []wire.HoldRecord{
			{
				Token:      token - 1,
				Session:    ref,
				Mode:       locktypes.Exclusive,
				StartedAgo: time.Minute,
				EndedAgo:   time.Second,
				EndReason:  locktypes.Expired,
				Metadata:   []byte("m"),
			},
			{Token: token, Session: ref, Mode: locktypes.Exclusive, StartedAgo: time.Second},
		}},
		&wire.CertificateReply{ID: 15, Restricted: true, See: []string{"jobs/"}, Hold: []string{"jobs/eu/"}},
		&wire.JobsReply{ID: 19, Now: 1_800_000_060_000, Jobs: []wire.Job{{
			Name: "jobs/nightly", Status: locktypes.JobRunning, Interval: 24 * time.Hour, Due: 1_800_093_600_000,
			Running: wire.JobRun{Token: token, Duration: time.Minute},
		}}},
		&wire.PoolReply{ID: 22, Pool: examplePool, Items: []wire.PoolItem{
			{Name: "a", State: locktypes.ItemHeld, Token: token}, {Name: "b", State: locktypes.ItemFree},
		}},
		&wire.PoolsReply{ID: 23, Pools: []locktypes.PoolStatus{examplePool}},
		&wire.TopReply{ID: 14, Index: 1314, Window: 5 * time.Minute, Locks: []wire.Contention{
			{
				Name:        "jobs/nightly",
				TotalWait:   time.Hour,
				LongestWait: 4 * time.Minute,
				GrantCount:  3,
				WaiterCount: 12,
				HolderCount: 1,
				HeldFor:     time.Minute,
				Metadata:    []byte("m"),
			},
		}},
		&wire.KeyReply{ID: 18, Term: 3, Uptime: time.Hour, Key: locktypes.KeyState{
			InUse: true, IsKey: true, Token: token, Revision: 7, Left: 8 * time.Second, Value: []byte("3fa9c2"),
		}},
	}
}

// filledID returns an ID in which every byte is b.
func filledID(b byte) (id wire.ID) {
	for i := range id {
		id[i] = b
	}
	return id
}

var examplePool = locktypes.PoolStatus{Name: "accounts", Size: 2, Settle: 10 * time.Second, Free: 1}
