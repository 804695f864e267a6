package discoveryhttp_test

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/session"
)

// slowSessionNode takes time to open a session, as an agent does.
type slowSessionNode struct {
	discoveryhttp.Node
	opened atomic.Int64
}

func (n *slowSessionNode) NewSession(ctx context.Context, timeout time.Duration) (*session.Session, error) {
	n.opened.Add(1)
	<-time.After(10 * time.Millisecond)
	return n.Node.NewSession(ctx, timeout)
}

func TestConcurrentFirstRegistrationsShareSessionOnFakeTime(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		f.Close()
		node := &slowSessionNode{Node: f}
		var err error
		if f.Handler, err = discoveryhttp.New(discoveryhttp.Config{Node: node}); err != nil {
			t.Fatal(err)
		}
		var clients sync.WaitGroup
		for i := range 3 {
			clients.Go(func() {
				f.wantResponse(http.StatusCreated, "", http.MethodPut, fmt.Sprint("/v1/services/api/", i),
					`{"address":"10.0.0.1:80"}`)
			})
		}
		clients.Wait()
		if n := node.opened.Load(); n != 1 {
			t.Errorf("the handler opened %d sessions, want 1", n)
		}
	})
}
