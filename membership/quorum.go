package membership

import (
	"errors"
	"fmt"
	"strings"
)

// ErrQuorum is wrapped by every error that [CheckQuorum] returns.
var ErrQuorum = errors.New("the cluster would lose its quorum")

// A Voter is a member that counts toward the quorum.
type Voter struct {
	Name    string
	Healthy bool // the voter responds to the leader
}

// Majority returns the quorum size for the given number of voters.
func Majority(voters int) int { return voters/2 + 1 }

// Margin returns the fault tolerance: the number of additional voter failures that the cluster
// survives. It is negative if the quorum is already lost.
func Margin(voters []Voter) int { return countHealthy(voters) - Majority(len(voters)) }

func countHealthy(voters []Voter) int {
	n := 0
	for _, v := range voters {
		if v.Healthy {
			n++
		}
	}
	return n
}

// CheckQuorum returns an error unless a majority of the voters is healthy both before and after a
// configuration change. The error wraps [ErrQuorum] and includes the voter counts.
func CheckQuorum(before, after []Voter) error {
	if len(after) == 0 {
		return fmt.Errorf("%w: no voters would remain", ErrQuorum)
	}
	if Margin(before) < 0 {
		return fmt.Errorf("%w: %s, so no change can be committed; see \"lockd cluster recover\"",
			ErrQuorum, describeQuorum(before))
	}
	if Margin(after) < 0 {
		return fmt.Errorf("%w: currently %s; after the change %s",
			ErrQuorum, describeQuorum(before), describeQuorum(after))
	}
	return nil
}

// describeQuorum summarizes the number of healthy and required voters.
func describeQuorum(voters []Voter) string {
	var unhealthyNames []string
	for _, v := range voters {
		if !v.Healthy {
			unhealthyNames = append(unhealthyNames, v.Name)
		}
	}
	text := fmt.Sprintf("%d of %d voters are healthy, %d required",
		countHealthy(voters), len(voters), Majority(len(voters)))
	if len(unhealthyNames) > 0 {
		text += " (" + strings.Join(unhealthyNames, ", ") + " down)"
	}
	return text
}
