package httpapi

import "github.com/lockd/lockd/internal/security/access"

// me is who the caller is, and what the access rules allow him.
type me struct {
	Identity string `json:"identity"`
	Rules    bool   `json:"rules"` // false: there are none, and the caller may do everything
	May      []may  `json:"may,omitempty"`
}

type may struct {
	Verb   string `json:"verb"`
	Prefix string `json:"prefix"` // of the names of locks
}

func (a *API) me(q *request) (*answer, error) {
	if q.who == nil && a.o.MayChange(q.r) {
		return shown(me{})
	}
	if q.who == nil {
		return shown(me{Rules: true, May: []may{{string(access.See), ""}, {string(access.Watch), ""}}})
	}
	m := me{Identity: q.who.Name, Rules: true, May: []may{}}
	for _, g := range q.who.Grants() {
		m.May = append(m.May, may{string(g.Verb), g.Prefix})
	}
	return shown(m)
}
