package apitypes

import (
	"encoding/base64"
	"unicode/utf8"

	client "github.com/lockd/lockd/client/go"
)

// Summary is a lock in a list.
type Summary struct {
	Name    string `json:"name"`
	Kind    string `json:"kind"`
	Slots   int    `json:"slots,omitempty"`
	Held    int    `json:"held"`
	Waiting int    `json:"waiting"`
	Newest  uint64 `json:"newest_token"`
}

// Held is a lock that was selected by its holder.
type Held struct {
	Summary
	Identity string `json:"identity"`
	Host     string `json:"host"`
	PID      int    `json:"pid"`
	HeldFor  int64  `json:"held_ms"`
}

// Lock is all there is to tell of a lock.
type Lock struct {
	Summary
	Floor    uint64   `json:"floor_token"`
	Previous string   `json:"previous"`
	Index    uint64   `json:"index"`
	Age      int64    `json:"age_ms"`
	Holders  []Holder `json:"holders"`
	Waiters  []Waiter `json:"waiters"`
}

// Person is who holds a lock, or waits for it, and how.
type Person struct {
	Identity string `json:"identity"`
	Host     string `json:"host"`
	PID      int    `json:"pid"`
	Session  string `json:"session,omitempty"`
	Mode     string `json:"mode"`
}

// Holder is a hold.
type Holder struct {
	Person
	Token uint64   `json:"token"`
	Held  int64    `json:"held_ms"`
	Left  int64    `json:"left_ms,omitempty"`
	Ended string   `json:"ended,omitempty"`
	Lease string   `json:"lease,omitempty"`
	Names []string `json:"names"`
	Value
}

// Waiter is a wait.
type Waiter struct {
	Person
	Waited int64    `json:"waited_ms"`
	Left   int64    `json:"left_ms,omitempty"`
	Names  []string `json:"names"`
	Value
}

// Value is a value as text, or in base64 if it is none.
type Value struct {
	Text   string `json:"value,omitempty"`
	Base64 string `json:"value_base64,omitempty"`
}

// ValueOf returns a value.
func ValueOf(v []byte) Value {
	if utf8.Valid(v) {
		return Value{Text: string(v)}
	}
	return Value{Base64: base64.StdEncoding.EncodeToString(v)}
}

// PersonOf returns who somebody is.
func PersonOf(p client.Person, s client.SessionID, m client.Mode) Person {
	shown := Person{Identity: p.Identity, Host: p.Host, PID: p.PID, Mode: m.String()}
	if s != (client.SessionID{}) {
		shown.Session = s.String()
	}
	return shown
}

// SummaryOf returns a lock of a list.
func SummaryOf(s client.Summary) Summary {
	return Summary{s.Name, kind(s.Slots), s.Slots, s.Held, s.Waiting, s.Newest}
}

// HeldOf returns a lock that was selected by its holder.
func HeldOf(s client.Summary) Held {
	return Held{SummaryOf(s), s.Holder.Identity, s.Holder.Host, s.Holder.PID, Milliseconds(s.HeldFor)}
}

func kind(slots int) string {
	if slots > 0 {
		return "slots"
	}
	return "lock"
}

// LockOf returns a lock.
func LockOf(i client.LockInfo) Lock {
	s := Lock{
		Summary: Summary{i.Name, kind(i.Slots), i.Slots, i.Held, i.Waiting, i.Newest},
		Floor:   i.Floor, Previous: i.Last.How.String(), Index: i.Index, Age: Milliseconds(i.Age),
		Holders: []Holder{}, Waiters: []Waiter{},
	}
	for _, h := range i.Holders {
		shown := Holder{
			Person: PersonOf(h.Person, h.Session, h.Mode), Token: h.Token, Held: Milliseconds(h.Since),
			Left: Milliseconds(h.Left), Names: h.Names, Value: ValueOf(h.Value),
		}
		if h.Ended != client.HowUnknown {
			shown.Ended = h.Ended.String()
		}
		if h.Lease != (client.LeaseID{}) {
			shown.Lease = h.Lease.String()
		}
		s.Holders = append(s.Holders, shown)
	}
	for _, w := range i.Waiters {
		s.Waiters = append(s.Waiters, Waiter{
			Person: PersonOf(w.Person, w.Session, w.Mode), Waited: Milliseconds(w.Since), Left: Milliseconds(w.Left),
			Names: w.Names, Value: ValueOf(w.Value),
		})
	}
	return s
}

// Check is what a token is worth.
type Check struct {
	Name     string `json:"name"`
	Token    uint64 `json:"token"`
	Validity string `json:"validity"`
	Newest   uint64 `json:"newest_token"`
	Floor    uint64 `json:"floor_token"`
}

// CheckOf returns what a token is worth.
func CheckOf(t client.NamedToken, c client.Check) Check {
	return Check{t.Name, t.Token, c.Validity.String(), c.Newest, c.Floor}
}

// Session is a session of a client.
type Session struct {
	ID       string `json:"id"`
	Identity string `json:"identity"`
	Host     string `json:"host"`
	PID      int    `json:"pid"`
	TTL      int64  `json:"ttl_ms"`
	Grace    int64  `json:"grace_ms,omitempty"`
	Index    uint64 `json:"index"`
}

// SessionOf returns a session.
func SessionOf(s client.SessionInfo) Session {
	return Session{s.ID.String(), s.Identity, s.Host, s.PID, Milliseconds(s.TTL), Milliseconds(s.Grace), s.Index}
}
