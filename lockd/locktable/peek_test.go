package locktable_test

import (
	"testing"

	"github.com/lockd/lockd/lockd/locktable"
)

func TestIsGracefulBreak(t *testing.T) {
	for _, account := range []*locktable.Account{nil, {Name: "ops", Sessions: 1, Holds: 1000, Waits: 1 << 20}} {
		header := locktable.Header{For: account}
		if !locktable.IsGracefulBreak(locktable.Encode(&locktable.Break{Header: header, Name: "a", Token: 1})) {
			t.Errorf("account %v: a Break is not recognized", account)
		}
		immediate := &locktable.Break{Header: header, Name: "a", Token: 1, Now: true}
		if locktable.IsGracefulBreak(locktable.Encode(immediate)) {
			t.Errorf("account %v: an immediate Break is reported as graceful", account)
		}
		if locktable.IsGracefulBreak(locktable.Encode(&locktable.SetSlots{Header: header, Name: "a", Limit: 1})) {
			t.Errorf("account %v: SetSlots is reported as a Break", account)
		}
	}
	if locktable.IsGracefulBreak(nil) {
		t.Error("empty data is reported as a Break")
	}
}
