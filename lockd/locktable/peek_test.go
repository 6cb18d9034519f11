package locktable_test

import (
	"testing"

	"github.com/lockd/lockd/lockd/locktable"
)

func TestIsBreak(t *testing.T) {
	for _, account := range []*locktable.Account{nil, {Name: "ops", Sessions: 1, Holds: 1000, Waits: 1 << 20}} {
		header := locktable.Header{For: account}
		if !locktable.IsBreak(locktable.Encode(&locktable.Break{Header: header, Name: "a", Token: 1})) {
			t.Errorf("account %v: a Break is not recognized", account)
		}
		if locktable.IsBreak(locktable.Encode(&locktable.SetSlots{Header: header, Name: "a", Limit: 1})) {
			t.Errorf("account %v: SetSlots is reported as a Break", account)
		}
	}
	if locktable.IsBreak(nil) {
		t.Error("empty data is reported as a Break")
	}
}
