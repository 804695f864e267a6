package agentclient

import (
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/tiers"
)

// Ready waits until a member serves the client. If ctx is done first, the error includes the last
// connection failure.
func (c *Client) Ready(ctx context.Context) error {
	return c.rpc.await(ctx, func() bool { return c.rpc.link != nil })
}

// ReadyErr returns nil if a member serves this client. Otherwise it returns an error that matches
// tiers.ErrUnavailable and describes the last connection attempt. It does not block.
func (c *Client) ReadyErr() error {
	c.rpc.mu.Lock()
	defer c.rpc.mu.Unlock()
	switch {
	case c.rpc.link != nil:
		return nil
	case c.rpc.lastErr == nil:
		return errNotConnected
	case errors.Is(c.rpc.lastErr, errWrongCluster):
		return fmt.Errorf("no member of the cluster that this agent belongs to is available: %w", c.rpc.lastErr)
	}
	return fmt.Errorf("%w: no member can be reached: %w", tiers.ErrUnavailable, c.rpc.lastErr)
}

// Served waits until the client is connected to a member or, unlike Ready, to only a relay. In the
// latter case, requests that need a member fail immediately until one is connected.
func (c *Client) Served(ctx context.Context) error {
	alone := false
	err := c.rpc.await(ctx, func() bool {
		alone = c.rpc.link == nil
		return !alone || c.rpc.relay != nil
	})
	if err == nil && alone {
		c.rpc.failAll(c.rpc.connError())
	}
	return err
}

// FeedsOnly reports whether no member is connected but a relay still streams changes from its
// cache.
func (c *Client) FeedsOnly() bool {
	c.rpc.mu.Lock()
	defer c.rpc.mu.Unlock()
	return c.rpc.link == nil && c.rpc.relay != nil
}

// Member returns the name of the connected member, or "" if there is none.
func (c *Client) Member() string {
	c.rpc.mu.Lock()
	defer c.rpc.mu.Unlock()
	return c.rpc.member
}

// Cut reports whether the client is disconnected and fails requests immediately, because no member
// has been reachable.
func (c *Client) Cut() bool {
	c.rpc.mu.Lock()
	defer c.rpc.mu.Unlock()
	return c.rpc.link == nil && c.rpc.refused != nil
}

// Try waits for the first connection attempt and returns its error, whereas Ready keeps waiting.
// After a failure, requests fail immediately until a member is connected.
func (c *Client) Try(ctx context.Context) error {
	connected := false
	_ = c.rpc.await(ctx, func() bool { // the end of ctx counts as a failed attempt
		connected = c.rpc.link != nil
		return connected || c.rpc.tried
	})
	if connected {
		return nil
	}
	err := c.rpc.connError()
	c.rpc.failAll(err)
	return err
}

// Address returns the dialed address of the current member or relay, or an error that explains why
// there is none.
func (c *Client) Address() (string, error) {
	l := c.rpc.activeLink()
	if l == nil {
		return "", c.rpc.connError()
	}
	return l.Addr, nil
}
