package audit

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// client describes the author of a write, without secrets.
type client struct {
	who     string // the authenticated identities, separated by spaces
	super   bool
	from    string // the most precise known address, or empty for the member's own process
	agent   string
	relayed bool
	tag     string // chosen by the client, and not authenticated
}

// maxNames limits the identities in a record. An agent's own identity is the first.
const maxNames = 8

// clientOf describes the client with the given ACL identities. request is nil unless the write is
// part of an HTTP request.
func clientOf(ctx context.Context, from *Origin, request *Request, caller []tiers.Identity) client {
	c := client{agent: from.Agent, relayed: from.Relayed, super: tiers.IsSuper(caller)}
	var names []string
	for _, id := range caller {
		switch {
		case id.Scheme == "ip":
			if c.from == "" && !slices.Contains(from.Identities, id) {
				c.from = truncate(id.ID, maxName)
			}
		case id.Scheme == "tag":
			c.tag = cmp.Or(c.tag, truncate(id.ID, maxName))
		case id.Scheme == "world", id.Scheme == "super":
		case len(names) < maxNames:
			names = append(names, truncate(nameOf(id), maxName))
		case len(names) == maxNames:
			names = append(names, ellipsis)
		}
	}
	if address := traffic.CallerOf(ctx).Client; address.IsValid() {
		c.from = address.String()
	}
	c.who, c.from = strings.Join(names, " "), cmp.Or(c.from, from.Agent)
	switch {
	case request != nil:
		c.who, c.from = request.Who, request.From
	case c.who != "":
	case tiers.IsSuper(from.Identities): // the agent has presented the local admin token
		c.who = "local-admin"
	case c.from == "":
		c.who = "embedded"
	default:
		c.who = "anonymous"
	}
	if c.from != "" && c.tag == from.DefaultTag {
		c.tag = "" // the tag describes the member, not its client
	}
	return c
}

func (c *client) attrs() []slog.Attr {
	attrs := []slog.Attr{slog.String("who", c.who), slog.String("from", c.from)}
	if c.super {
		attrs = append(attrs, slog.Bool("super", true))
	}
	if c.agent != "" {
		attrs = append(attrs, slog.String("agent", c.agent))
	}
	if c.relayed {
		attrs = append(attrs, slog.Bool("relayed", true))
	}
	if c.tag != "" {
		attrs = append(attrs, slog.String("tag", c.tag))
	}
	return attrs
}
