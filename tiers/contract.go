package tiers

import (
	"slices"
	"time"
)

// Contract is what a tier promises for a path, and which ops it accepts. The conformance suite
// tests what it says.
type Contract struct {
	Tier         string // the tier's name: "strong", "readonly", "eventual"
	Linearizable bool   // every read sees every write that was acknowledged before it
	// MaxStaleness is the age beyond which reads fail with a StaleError; 0: never.
	MaxStaleness time.Duration
	Conditional  bool // ops with a version, and check
	Multi        bool // txns of several ops
	Sequential   bool // sequential creates, numbered by a counter of their parent
	// SequentialPerMember: sequential creates whose numbers are unique, but only increase among
	// those of one member. Sequential is false then.
	SequentialPerMember bool
	Ephemeral           bool
	Expiring            bool // container and TTL creates
	ACLs                bool // ACLs other than open ones are kept and checked
	// ReplicatedZxids: zxids compare across members, and with View.Zxid. Otherwise those in Stats
	// only compare with each other.
	ReplicatedZxids  bool
	MinorityWritable bool // accepts writes without a majority
	// MergedEvents: watchers are told of the latest state. Changes that follow each other fast may
	// be one event. Otherwise each change has its own.
	MergedEvents bool
	// Histories: former versions can be read, where the route keeps them.
	Histories bool
	// Generation increases when an agent adopts a rebuilt cluster. Zxids and versions of different
	// generations are not comparable. It is local to the process, and always 0 on a member.
	Generation uint32 `json:"-" msgpack:"-"`
}

// unread refuses a read that c does not offer; nil: it offers it.
func (c *Contract) unread(q *Query) error {
	if q.Want != WantHistory && q.Want != WantRevision || c.Histories {
		return nil
	}
	return &ContractError{
		Tier: c.Tier, Path: q.Path, What: "a history",
		Hint: "route the path to the strong or the readonly tier",
	}
}

// Refusal returns the index of the first op in txn that c does not offer, and a [ContractError]; a
// nil error if c offers all of them.
func (c *Contract) Refusal(txn *Txn) (op int, err error) {
	refuse := func(i int, what string) (int, error) {
		return i, &ContractError{
			Tier: c.Tier,
			Path: txn.Ops[i].Path,
			What: what,
			Hint: "route the path to a tier that offers it",
		}
	}
	if len(txn.Ops) > 1 && !c.Multi {
		return refuse(1, "a txn of several ops")
	}
	for i := range txn.Ops {
		if what := c.beyond(&txn.Ops[i]); what != "" {
			return refuse(i, what)
		}
	}
	return 0, nil
}

// beyond describes what op needs and c does not offer; empty: nothing.
func (c *Contract) beyond(op *Op) string {
	switch op.Kind {
	case OpCreate:
		switch {
		case op.Mode.IsSequential() && !c.Sequential && !c.SequentialPerMember:
			return "a sequential create"
		case op.Mode.IsEphemeral() && !c.Ephemeral:
			return "an ephemeral create"
		case (op.Mode.IsTTL() || op.Mode.IsContainer()) && !c.Expiring:
			return "a create that expires"
		case !c.ACLs && !slices.Equal(op.ACL, OpenACL):
			return "an ACL other than the open one"
		}
	case OpDelete, OpSetData:
		if op.Version != AnyVersion && !c.Conditional {
			return "a conditional " + op.Kind.String()
		}
	case OpSetACL:
		if !c.ACLs {
			return "setting an ACL"
		}
	case OpCheck:
		if !c.Conditional {
			return "a check"
		}
	case OpOpenSession, OpCloseSession:
		if !c.Ephemeral {
			return "a session"
		}
	}
	return ""
}
