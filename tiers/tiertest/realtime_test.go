//go:build integration || long

package tiertest_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers/tiertest"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// The suite also runs outside a synctest bubble. The session timeout leaves a busy machine enough
// time to send heartbeats.
func TestMemtierConformanceInRealTime(t *testing.T) {
	t.Parallel() // it waits most of the time
	tiertest.Run(t, tiertest.Harness{
		New: singleMember(memtier.Options{}, true), Base: "/", SessionTimeout: 500 * time.Millisecond,
	})
}
