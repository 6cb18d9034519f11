package client

import (
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
)

func TestCallQueueIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got []int
		q := &callQueue{tasks: new(taskGroup), limit: 2, onDrop: func(count int) { got = append(got, -count) }}
		release := make(chan struct{})
		q.post(func() { <-release })
		synctest.Wait()
		for i := range 5 {
			q.post(func() { got = append(got, i) })
		}
		close(release)
		q.tasks.wait(t.Context(), stopTimeout)
		if diff := cmp.Diff([]int{0, 1, -3}, got); diff != "" {
			t.Errorf("calls, and the negated number of dropped calls (-want +got):\n%s", diff)
		}
	})
}
