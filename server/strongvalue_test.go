package server

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestHTTPReadsOfStrongRouteFailWithoutQuorum(t *testing.T) {
	t.Parallel()
	forEachValueOutage(t, func(t *testing.T, c *valueOutage, s valueScenario) {
		valueIndex, listingIndex := c.read(strongValue).Index, c.readPrefix("/mixed").Index
		var requests sync.WaitGroup
		defer requests.Wait()
		expectFailure := func(when string, targets ...string) {
			for _, target := range targets {
				requests.Go(func() {
					if w := c.request(c.reader, "GET", target, ""); w.Code != http.StatusServiceUnavailable {
						t.Errorf("GET %s from %s = %d %s, want 503", target, when, w.Code, w.Body)
					}
				})
			}
		}
		polls := []string{
			fmt.Sprint("/v1/config/value?wait=12s&path=", strongValue, "&index=", valueIndex),
			"/v1/config/value?wait=12s&path=/strong/missing&index=0",
			fmt.Sprint("/v1/config/values?wait=12s&path=/mixed&index=", listingIndex),
		}
		expectFailure("before the outage", polls...)
		<-time.After(time.Second)

		s.begin(c)
		for _, when := range []string{"the start of the outage", "the middle of the outage"} {
			expectFailure(when, polls...)
			expectFailure(when,
				"/v1/config/value?path="+strongValue,
				"/v1/config/value?path=/strong/missing",
				"/v1/config/value?path="+nestedStrongValue,
				"/v1/config/values?path=/strong",
				"/v1/config/values?path=/mixed",
				"/v1/config/values?path=/sparse",
				"/v1/config/log?path="+strongValue,
				"/v1/tree?path="+strongValue,
				"/v1/tree/value?path="+strongValue)
			<-time.After(15 * time.Second)
		}

		if s.hasHistory { // a member responds
			for _, target := range []string{"/v1/config/values?path=/mixed/readonly", "/v1/tree/find?below=/strong"} {
				if w := c.request(c.reader, "GET", target, ""); w.Code != http.StatusOK {
					t.Errorf("GET %s = %d %s, want 200", target, w.Code, w.Body)
				}
			}
		}
	})
}

// The stale replica must not report a conflict with the version that the client has read elsewhere.
func TestConditionalWriteAtPartitionedMemberIsNoConflict(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		const isolated = 1
		c := newValueOutage(t, coord.Voter)
		c.set(recreatedValue, "second")
		<-time.After(time.Second)
		c.Isolate(isolated)
		<-time.After(15 * time.Second)
		c.set(recreatedValue, "third")
		for _, target := range []string{"value?seen=4", "rollback?version=2&seen=4", "rollback?version=3"} {
			w := c.request(isolated, "PUT", "/v1/config/"+target+"&path="+recreatedValue, "")
			if w.Code != http.StatusServiceUnavailable {
				t.Errorf("PUT %s = %d %s, want 503", target, w.Code, w.Body)
			}
		}
	})
}
