package sessioninfo

import (
	"log/slog"
	"slices"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

const (
	maxText            = 256 // limits each text of a Description, in bytes
	maxOtherIdentities = 4
)

// Description identifies the client of a session. Unknown fields are empty.
//
// If Agent and Relay are empty, the member has observed the client itself. Otherwise it has
// observed only AgentIdentity and the address of its peer, which is Relay if that is set and Agent
// otherwise. The remaining fields are then the agent's claims. A tag is always a claim.
type Description struct {
	_msgpack struct{} `msgpack:",as_array"`
	// Client is the client's address. For an application in a member, it is the member's address.
	Client string `json:"client,omitempty"`
	// Identity is the client's first authenticated identity, such as "digest:alice", and
	// OtherIdentities holds those of its later logins. The slice must not be modified.
	Identity        string   `json:"identity,omitempty"`
	OtherIdentities []string `json:"other_identities,omitempty"`
	Tag             string   `json:"tag,omitempty"`
	// Agent is the address of the agent through which the client connects, and Relay that of the
	// relay from which the member receives the agent's connection.
	Agent         string `json:"agent,omitempty"`
	AgentIdentity string `json:"agent_identity,omitempty"`
	Relay         string `json:"relay,omitempty"`
}

// Describe returns the description of a client with the given address and ACL identities.
func Describe(address string, ids []tiers.Identity) Description {
	d := Description{Client: address}
	for _, id := range ids {
		switch name := id.Name(); {
		case id.Scheme == tiers.Tag("").Scheme:
			d.Tag = id.ID
		case d.Identity == "":
			d.Identity = name
		case name != "" && name != d.Identity && !slices.Contains(d.OtherIdentities, name):
			d.OtherIdentities = append(d.OtherIdentities, name)
		}
	}
	return d
}

// Bounded returns d with its texts shortened to their limits, and without invalid UTF-8.
func (d Description) Bounded() Description {
	d.OtherIdentities = slices.Clone(
		d.OtherIdentities[:min(len(d.OtherIdentities), maxOtherIdentities)])
	for i, name := range d.OtherIdentities {
		d.OtherIdentities[i] = clip(name)
	}
	d.Client, d.Identity, d.Tag = clip(d.Client), clip(d.Identity), clip(d.Tag)
	d.Agent, d.AgentIdentity, d.Relay = clip(d.Agent), clip(d.AgentIdentity), clip(d.Relay)
	return d
}

func clip(text string) string {
	if len(text) > maxText {
		text = strings.Clone(text[:maxText]) // releases the remainder
	}
	return strings.ToValidUTF8(text, "")
}

// Equal reports whether two descriptions have the same fields.
func (d Description) Equal(o Description) bool {
	return d.Client == o.Client && d.Identity == o.Identity && d.Tag == o.Tag &&
		slices.Equal(d.OtherIdentities, o.OtherIdentities) &&
		d.Agent == o.Agent && d.AgentIdentity == o.AgentIdentity && d.Relay == o.Relay
}

// Identities returns all identities of the client.
func (d Description) Identities() []string {
	if d.Identity == "" {
		return d.OtherIdentities
	}
	return append([]string{d.Identity}, d.OtherIdentities...)
}

// Via describes the client's agent and relay in one text, or returns "" if it has neither.
func (d Description) Via() string {
	var parts []string
	if d.Agent != "" {
		parts = append(parts, d.Agent)
	}
	if d.AgentIdentity != "" {
		parts = append(parts, "("+d.AgentIdentity+")")
	}
	if d.Relay != "" {
		parts = append(parts, "via relay "+d.Relay)
	}
	return strings.Join(parts, " ")
}

// LogValue implements slog.LogValuer. Under an empty key, the known fields appear in the record
// itself, with their JSON names.
func (d Description) LogValue() slog.Value {
	all := []slog.Attr{
		slog.String("client", d.Client), slog.String("identity", d.Identity),
		slog.String("other_identities", strings.Join(d.OtherIdentities, " ")),
		slog.String("tag", d.Tag), slog.String("agent", d.Agent),
		slog.String("agent_identity", d.AgentIdentity), slog.String("relay", d.Relay),
	}
	unknown := func(a slog.Attr) bool { return a.Value.String() == "" }
	return slog.GroupValue(slices.DeleteFunc(all, unknown)...)
}
