package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// maxPolledContact is the longest silence after which a member is still polled for its report. A
// dead member would delay every report until the timeout.
const maxPolledContact = time.Second

// Report returns the leader's health report, completed with the current report of each member and
// with warnings about their placement and settings.
func (n *Node) Report(ctx context.Context) (*nodetypes.ClusterHealth, error) {
	h, err := n.Health(ctx)
	if err != nil {
		return nil, err
	}
	s, _, err := n.Raft.Status(ctx)
	if err != nil {
		return nil, err
	}
	polled := slices.DeleteFunc(s.Config.Peers(), func(p raft.Peer) bool {
		return !slices.ContainsFunc(h.Servers, func(server nodetypes.ServerHealth) bool {
			isInContact := server.Contact >= 0 && server.Contact <= maxPolledContact.Milliseconds()
			return server.ID == p.ID.String() && isInContact
		})
	})
	infos := n.pollMembers(ctx, polled)
	reports := map[string]*peers.NodeReport{}
	for _, p := range polled {
		i := slices.IndexFunc(h.Servers, func(server nodetypes.ServerHealth) bool { return server.ID == p.ID.String() })
		server, info := &h.Servers[i], infos[p.ID]
		if info == nil {
			h.Warnings = append(h.Warnings, nodetypes.HealthWarning{
				Check: "members", Advice: "unless that node is stopping, run lockd doctor on both nodes",
				Message: fmt.Sprintf("%s did not respond to %s, so its disk and settings were not checked",
					server.Name, n.Directory.Self.Name),
			})
			continue
		}
		server.Rules = info.Rules
		info.Report.LinkError = cmp.Or(info.Report.LinkError, server.LinkError)
		reports[server.ID], server.MemberReport = &info.Report, info.Report.MemberReport
		if server.Overloaded {
			h.Warnings = append(h.Warnings, nodetypes.HealthWarning{
				Check: "load", Advice: "reduce the rate of lock requests, or use faster disks or CPUs",
				Message: server.Name + " is delaying new acquisitions because the cluster is overloaded",
			})
		}
		if server.HistoryCopy != "" {
			h.Warnings = append(h.Warnings, nodetypes.HealthWarning{
				Check: "history",
				Advice: "to keep the history, keep the data of the running nodes until the copy ends; " +
					"the copy waits for a lost node until that node is replaced or removed",
				Message: server.Name + " has not finished copying the lock history: " + server.HistoryCopy,
			})
		}
	}
	markUnhealthy(h)
	h.Warnings = slices.Concat(h.Warnings, placementWarnings(h.Servers, reports), checkSettings(h.Servers, reports))
	return h, nil
}

// markUnhealthy marks the members that have a full or stalled disk or cannot forward requests.
func markUnhealthy(h *nodetypes.ClusterHealth) {
	for i := range h.Servers {
		server := &h.Servers[i]
		if !server.Fit || (server.Disk == "" && server.LinkError == "") {
			continue
		}
		server.Fit, server.Healthy = false, 0
		if isVoter(*server) {
			h.Healthy--
			h.Margin--
		}
	}
}

// diagnoseVoters returns the reason why the voters have no leader. It names the stalled disks if
// enough voters are running, because a vote must be written to disk.
func (n *Node) diagnoseVoters(ctx context.Context, voters []raft.Peer) error {
	infos := n.pollMembers(ctx, voters)
	var stalled []string
	for _, info := range infos {
		if info.Report.Disk == nodetypes.DiskStalled {
			stalled = append(stalled, info.Report.Name)
		}
	}
	if len(stalled) == 0 || len(infos) < membership.Majority(len(voters)) {
		return errMajorityDown
	}
	slices.Sort(stalled)
	err := fmt.Errorf("no leader is known: the disk is stalled on %s, and voting requires a write",
		strings.Join(stalled, ", "))
	return peers.WithCode(nodetypes.CodeNoLeader, err)
}
