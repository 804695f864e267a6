package remote

import (
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/tiers"
)

// Ready returns when a member serves this client. Error: ctx's, with why none does.
func (c *Client) Ready(ctx context.Context) error {
	return await(ctx, c, func() bool { return c.link != nil })
}

// ReadyErr returns nil if a member serves this client. Otherwise it returns an error that matches
// tiers.ErrUnavailable and describes the last connection attempt. It does not block.
func (c *Client) ReadyErr() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.link != nil:
		return nil
	case c.why == nil:
		return errNobody
	case errors.Is(c.why, errWrongCluster):
		return fmt.Errorf("no member of the pinned cluster is available: %w", c.why)
	}
	return fmt.Errorf("%w: no member can be reached: %w", tiers.ErrUnavailable, c.why)
}

// Served returns when a member serves this client, or a relay feeds it as none can be reached. What
// needs a member then fails at once until there is one, as it does after Config.Timeout. Error:
// ctx's, with why nobody is there.
func (c *Client) Served(ctx context.Context) error {
	alone := false
	err := await(ctx, c, func() bool {
		alone = c.link == nil
		return !alone || c.way.near != nil
	})
	if err == nil && alone {
		c.giveUp(c.unserved())
	}
	return err
}

// FeedsOnly tells that no member can be reached, but a relay, which feeds this client from its
// memory.
func (c *Client) FeedsOnly() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link == nil && c.way.near != nil
}

// await returns when is, which is called with Client.mu held, returns true. Error: ctx's, with why
// no member serves c.
func await(ctx context.Context, c *Client, is func() bool) error {
	for {
		c.mu.Lock()
		done, changed := is(), c.changed
		c.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", c.unserved(), context.Cause(ctx))
		}
	}
}

// unserved is why no member serves this client.
func (c *Client) unserved() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.refused != nil:
		return c.refused
	case c.why != nil:
		return fmt.Errorf("%w: %w", errNobody, c.why)
	}
	return errNobody
}

// Member is the name of the member that serves this client; empty while none does.
func (c *Client) Member() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.at
}

// Cut tells that no member can be reached, so that requests fail at once.
func (c *Client) Cut() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link == nil && c.refused != nil
}

// Try is Ready for programs that can do without a member for now: it returns an error as soon as
// the first attempt has reached none. Requests then fail at once until one is reached, as they do
// after Config.Timeout.
func (c *Client) Try(ctx context.Context) error {
	for {
		c.mu.Lock()
		link, tried, changed := c.link, c.tried, c.changed
		c.mu.Unlock()
		if link != nil {
			return nil
		}
		if !tried {
			select {
			case <-changed:
				continue
			case <-ctx.Done():
			}
		}
		err := c.unserved()
		c.giveUp(err)
		return err
	}
}
