package httpapi

import "github.com/lockd/lockd/internal/security/access"

// meResponse describes the caller's identity and permissions.
type meResponse struct {
	Identity    string       `json:"identity"`
	Restricted  bool         `json:"rules"` // false if the caller is unrestricted
	Permissions []permission `json:"may,omitempty"`
}

type permission struct {
	Verb   string `json:"verb"`
	Prefix string `json:"prefix"` // lock name prefix
}

func (a *API) getMe(req *request) (*response, error) {
	if req.identity == nil && a.opts.AllowWrite(req.httpReq) {
		return jsonResponse(meResponse{})
	}
	if req.identity == nil {
		readOnly := []permission{{string(access.See), ""}, {string(access.Watch), ""}}
		return jsonResponse(meResponse{Restricted: true, Permissions: readOnly})
	}
	body := meResponse{Identity: req.identity.Name, Restricted: true, Permissions: []permission{}}
	for _, g := range req.identity.Grants() {
		body.Permissions = append(body.Permissions, permission{string(g.Verb), g.Prefix})
	}
	return jsonResponse(body)
}
