package httpapi

import "github.com/lockd/lockd/internal/security/access"

// meResponse describes the caller's identity and permissions, and names the cluster. It is cheap
// and waits for no other node, so callers can poll it as a heartbeat.
type meResponse struct {
	Identity    string       `json:"identity"`
	Restricted  bool         `json:"rules"` // false if the caller is unrestricted
	Permissions []permission `json:"may,omitempty"`
	ClusterName string       `json:"cluster_name"`
	NoLeader    bool         `json:"no_leader,omitempty"` // this node has no current leader
}

type permission struct {
	Verb   string `json:"verb"`
	Prefix string `json:"prefix"` // lock name prefix
}

func (a *API) getMe(req *request) (*response, error) {
	if err := req.decode(&struct{}{}); err != nil {
		return nil, err
	}
	body := meResponse{ClusterName: a.opts.ClusterName, NoLeader: !a.opts.HasLeader()}
	switch {
	case req.identity != nil:
		body.Identity, body.Restricted = req.identity.Name, true
		for _, g := range req.identity.Grants() {
			body.Permissions = append(body.Permissions, permission{string(g.Verb), g.Prefix})
		}
	case !a.opts.AllowWrite(req.httpReq):
		body.Restricted = true
		body.Permissions = []permission{{string(access.See), ""}, {string(access.Watch), ""}}
	}
	return jsonResponse(body)
}
