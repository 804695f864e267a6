package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/agent/agentconn"
	"github.com/strata-coord/strata/internal/buildinfo"
)

// agentNode is an *agent.Agent, or a coord.Node with the role Agent or Auto, and its connection.
type agentNode struct {
	agentOwner
	conn *agentconn.Conn
}

// agentOwner is the part of an agentNode that belongs to the application's handle.
type agentOwner interface {
	discoveryhttp.Node
	Done() <-chan struct{}
}

// agentBackend implements the admin API for an agentNode.
type agentBackend struct {
	srv     *Server
	members []string // the configured addresses to which the agent connects

	node    atomic.Pointer[agentNode] // nil until the agent is open
	openErr atomic.Pointer[error]     // the last error of agent.Open
}

// configure is like memberBackend.configure, for a server that never has a member.
func (v *agentBackend) configure(c *admin.Config) {
	c.Self = admin.Status{Version: buildinfo.Read().Version, Role: admin.RoleAgent}
	c.Hangs = func() []coord.Hang { return nil }
	c.Disk = func() *admin.Disk { return nil }
	c.Ready, c.Quorum = v.readyErr, v.quorumErr
	c.Discovery = func() error { return admin.ErrAgent }
	c.Node = func() (admin.Node, error) { return nil, admin.ErrAgent }
	c.Members = func(context.Context) ([]admin.MemberStatus, error) { return nil, admin.ErrAgent }
	c.Overview = func(context.Context) (admin.Overview, error) { return admin.Overview{}, admin.ErrAgent }
}

// current returns the agent, or nil if it is not open yet.
func (v *agentBackend) current() *agentNode { return v.node.Load() }

// readyErr returns nil while the agent is connected to a member, and otherwise the reason.
func (v *agentBackend) readyErr() error {
	a, openErr := v.current(), v.openErr.Load()
	switch {
	case v.srv.stopping():
		return errStopping
	case v.srv.liveErr() != nil:
		return errNodeClosed
	case a != nil:
		return a.conn.Client.ReadyErr()
	case openErr != nil:
		return *openErr
	}
	return fmt.Errorf("connecting to %s", cmp.Or(strings.Join(v.members, ","), "the cluster"))
}

// quorumErr implements /readyz?for=quorum.
func (v *agentBackend) quorumErr() error {
	if v.status().ReadOnly {
		return errors.New("this member is not connected to a leader with a quorum")
	}
	return nil
}

// status returns the agent's status.
func (v *agentBackend) status() admin.Status {
	s := admin.Status{Version: buildinfo.Read().Version, Role: admin.RoleAgent, Ready: true}
	if err := v.readyErr(); err != nil {
		s.Ready, s.Reason = false, strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	a := v.current()
	if a == nil {
		return s
	}
	s.Member, s.Zxid = a.conn.Client.Member(), a.conn.Client.Zxid().String()
	if relay, ok := a.agentOwner.(*agent.Agent); ok {
		s.Agents = relay.Agents()
	}
	cert, ca := a.conn.CertificateExpiry()
	s.ReadOnly, s.Certificates = a.conn.Client.Alone(), v.srv.certificates("agent", cert, ca)
	if err := a.conn.ReloadErr(); err != nil {
		s.Unfinished = []string{err.Error()}
	}
	if age, known := a.conn.Tier.Staleness(); known {
		s.StalenessMS = new(age.Milliseconds())
	}
	return s
}

// clusterAddresses returns admin.Status.ClusterAddresses.
func (v *agentBackend) clusterAddresses() []string {
	all := slices.Clone(v.members)
	if a := v.current(); a != nil {
		_, reported := a.conn.Client.Whereabouts()
		all = append(all, reported...)
		if relay, ok := a.agentOwner.(*agent.Agent); ok && relay.Addr() != nil {
			all = append(all, relay.Addr().String())
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// cacheLoadTimeout bounds how long a readiness probe waits for the disk cache.
const cacheLoadTimeout = 250 * time.Millisecond

// readErr implements /readyz?for=reads.
func (v *agentBackend) readErr() error {
	a := v.current()
	if a == nil || v.srv.stopping() {
		return v.readyErr()
	}
	ctx, cancel := context.WithTimeout(context.Background(), cacheLoadTimeout)
	defer cancel()
	return a.conn.ReadErr(ctx)
}
