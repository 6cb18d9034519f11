package rig

import (
	"testing"
	"time"
)

func TestQuotaGrantsItsShareAndOneBurstAfterIdling(t *testing.T) {
	const step = time.Millisecond
	q := quota{share: 0.25}
	start := q.at.Add(time.Hour)
	var used time.Duration
	for elapsed := time.Duration(0); elapsed < 4*time.Second; elapsed += step {
		if q.charge(start.Add(elapsed), used) {
			used += step
		}
	}
	if want := time.Second + maxBurst; (used - want).Abs() > step {
		t.Errorf("used %v of CPU time, want %v", used, want)
	}
}
