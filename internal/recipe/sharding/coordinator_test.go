package sharding

import (
	"errors"
	"testing"
	"time"
)

// A coordinator can be elected before any instance has registered. If it started then, it would
// assign all shards to the first instance.
func TestCoordinatorWaitsForInstances(t *testing.T) {
	const path = "/shards"
	c := &coordinator{
		Group: &Group{Path: path, Spec: Spec{Shards: 4}},
		began: time.Now().Add(time.Hour), // maxSettleTime never passes
		state: NewState(path),
	}
	if c.start() {
		t.Fatal("the coordinator started without instances")
	}
	c.state.Instances["a"] = Record{Weight: 1}
	c.lastJoin = time.Now().Add(-settleTime)
	if !c.start() {
		t.Fatal("the coordinator did not start after settleTime")
	}
}

func TestCoordinatorResignsIfItsBarrierWasDeleted(t *testing.T) {
	c := &coordinator{Group: &Group{Path: "/shards"}, barrier: 7, began: time.Unix(10, 0)}
	if _, err := c.observe(Update{Reset: true, Fresh: c.began.Add(-time.Second)}); err != nil {
		t.Errorf("observe from before the barrier = %v, want nil", err)
	}
	c.fresh = time.Time{}
	_, err := c.observe(Update{Fresh: c.began.Add(time.Second)})
	if !errors.Is(err, errAssignmentsDeleted) {
		t.Errorf("observe without the barrier = %v, want errAssignmentsDeleted", err)
	}
}
