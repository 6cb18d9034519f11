package locktable_test

import (
	"testing"

	"github.com/lockd/lockd/internal/locktable"
)

func TestIsGracefulBreak(t *testing.T) {
	for _, account := range []*locktable.Account{nil, {Name: "ops", Sessions: 1, Holds: 1000, Waits: 1 << 20}} {
		header := locktable.Header{For: account}
		if !locktable.IsGracefulBreak(locktable.Encode(&locktable.Break{Header: header, Name: "a", Token: 1})) {
			t.Errorf("account %v: IsGracefulBreak(graceful Break) = false, want true", account)
		}
		immediate := &locktable.Break{Header: header, Name: "a", Token: 1, Now: true}
		if locktable.IsGracefulBreak(locktable.Encode(immediate)) {
			t.Errorf("account %v: IsGracefulBreak(immediate Break) = true, want false", account)
		}
		if locktable.IsGracefulBreak(locktable.Encode(&locktable.SetSlots{Header: header, Name: "a", Limit: 1})) {
			t.Errorf("account %v: IsGracefulBreak(SetSlots) = true, want false", account)
		}
	}
	if locktable.IsGracefulBreak(nil) {
		t.Error("IsGracefulBreak(nil) = true, want false")
	}
}
