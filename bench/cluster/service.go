package cluster

import (
	"context"
	"encoding/json"
	"net/http"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/strata-coord/strata/bench/discovery/driver/service"
)

// serviceTimeout bounds a call that controls an instance, which may be busy.
const serviceTimeout = time.Minute

// Service runs instances of package service with the library of the given driver. The first members
// instances embed a member, and the others a client. It requires [Kind.WithTLS].
func Service(driver string, members int) Kind {
	return Kind{
		Name: "service",
		command: func(c *Cluster, i int, dir string) (*exec.Cmd, error) {
			spec := service.Spec{
				Index: i, Name: memberName(i), Listen: c.ServiceAddr(i),
				Dir: filepath.Join(dir, "data"), TLSDir: c.kind.certs.AgentDir(),
				Peers: c.Members()[:members], Servers: c.Servers()[:members],
			}
			for k := range members {
				spec.Plain = append(spec.Plain, c.addr(k, portClients))
			}
			if spec.IsMember() {
				spec.TLSDir = c.kind.certs.file(i, "")
			}
			encoded, err := json.Marshal(spec)
			return exec.Command(driver, service.Command, string(encoded)), err
		},
		state: func(ctx context.Context, c *Cluster, i int) (serves, leads bool) {
			var s service.State
			err := c.CallService(ctx, i, service.PathState, &s)
			return err == nil && s.Ready, s.Leader
		},
		term: func(ctx context.Context, c *Cluster, i int) (int, error) {
			var s service.State
			err := c.CallService(ctx, i, service.PathState, &s)
			return s.Term, err
		},
	}
}

// ServiceAddr returns the HTTP address of instance i of a [Service].
func (c *Cluster) ServiceAddr(i int) string { return c.addr(i, portService) }

// CallService calls instance i of a [Service] on a new connection; see [service.Call].
func (c *Cluster) CallService(ctx context.Context, i int, path string, result any) error {
	client := &http.Client{Timeout: serviceTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	return service.Call(ctx, client, c.ServiceAddr(i), path, result)
}
