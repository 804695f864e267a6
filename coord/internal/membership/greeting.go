package membership

import (
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/wire"
)

// ErrNameTaken indicates that another member of the cluster has this member's name.
var ErrNameTaken = errors.New("the member name is already in use")

// Greeting is the self-description that members exchange before they communicate otherwise. The
// order of the exported fields is part of the wire format.
type Greeting struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	Identity [16]byte
	Fresh    bool   // the sender has never belonged to a cluster
	Promised string // the member whose bootstrap the sender takes part in, if any
	Known    []knownMember
	Cluster  string // the sender's Affiliation.AnnouncedID

	release Release // encoded as a separate value after the greeting
	// objection is the reason why the member refuses to bootstrap a cluster, if any. In a response,
	// it is encoded after the release field.
	objection string
}

func (x *Greeting) peerIdentity() peernet.Identity {
	return peernet.Identity{Cluster: x.Cluster, Name: x.Name, Dir: x.Identity, Fresh: x.Fresh}
}

// inCluster reports whether the sender belongs to a cluster or is joining one. Such a member rules
// out a bootstrap, by members and by instances with Role Auto alike.
func (x *Greeting) inCluster() bool { return !x.Fresh || x.Cluster != "" }

// knownMember is a member that the sender of a greeting considers alive.
type knownMember struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	Identity [16]byte
}

func decodeGreeting(body []byte) (x Greeting, err error) {
	if err = wire.Unmarshal(body, &x, &x.release); err != nil {
		err = fmt.Errorf("malformed greeting: %w", err)
	}
	return x, err
}

// checkName returns ErrNameTaken if the peers know a member that has this member's name but a
// different data directory.
func checkName(me Greeting, heard map[string]Greeting) error {
	for addr, x := range heard {
		if me.Cluster != "" && x.Cluster != "" && me.Cluster != x.Cluster {
			continue // names are unique only within a cluster
		}
		for _, a := range append(x.Known, knownMember{Name: x.Name, Identity: x.Identity}) {
			if a.Name == me.Name && a.Identity != me.Identity {
				return fmt.Errorf("coord: %w: the cluster at %s already has a member named %q: if this member has just crashed or lost its disk, retry in a few seconds; if it is a different member, choose another name", ErrNameTaken, addr, me.Name)
			}
		}
	}
	return nil
}

// Probe greets the member at addr on behalf of a process that runs no member. It returns that
// member's name and whether it belongs to a cluster or is joining one.
func Probe(
	ctx context.Context, dialer *peernet.Port, self, addr string,
) (name string, inCluster bool, err error) {
	x, err := greet(ctx, dialer, addr, outsider(self))
	if err != nil {
		return "", false, err
	}
	return x.Name, x.inCluster(), nil
}

// outsider returns the greeting of a process that runs no member.
func outsider(name string) *Greeting {
	return &Greeting{Name: name, Fresh: true, release: CurrentRelease()}
}
