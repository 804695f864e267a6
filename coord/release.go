package coord

import (
	"fmt"

	"github.com/strata-coord/strata/internal/buildinfo"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers/strong"
)

const (
	// silentRelease is the one that tells nothing of itself.
	silentRelease = "0.1.0"
	// maxMeta is how much gossip carries of a member, in bytes.
	maxMeta = 256
)

// release is what a member tells the others of its program. It travels behind what release 0.1.0
// reads, which tells nothing: zero.
type release struct {
	_msgpack struct{}     `msgpack:",as_array"`
	Version  string       // of the program, for people
	Newest   strong.Level // the highest level that it can follow
	Level    strong.Level // in a greeting: the cluster's, as far as the member knows
	TLS      string       // Member.TLS
	// Identifies is set by releases that support the identity handshake of peernet.
	Identifies bool
}

// version is the program's in words.
func (r release) version() string {
	if r == (release{}) {
		return silentRelease
	}
	return r.Version
}

// canFollow tells why a member with that program can't follow a level; nil: it can.
func (r release) canFollow(l strong.Level) error {
	if r.Newest >= l {
		return nil
	}
	return fmt.Errorf("its program, version %s, knows levels up to %d, and the cluster is at %d: "+
		"start it with a newer one", r.version(), r.Newest, l)
}

// thisRelease is the program that runs.
func thisRelease() release {
	return release{Version: buildinfo.Read().Version, Newest: strong.NewestLevel, Identifies: true}
}

// encodeMeta cuts the version where there is no room for it.
func encodeMeta(m *memberMeta, r release) ([]byte, error) {
	for {
		b, err := wire.Marshal(m, &r)
		if err != nil {
			return nil, fmt.Errorf("coord: encode the member's metadata: %w", err)
		}
		if len(b) <= maxMeta || r.Version == "" {
			return b, nil
		}
		r.Version = r.Version[:len(r.Version)-min(len(r.Version), len(b)-maxMeta)]
	}
}

// checkLevel refuses to take part in a cluster that this program can't follow, before anything is
// written. Error: ErrOldProgram.
func (g *greeter) checkLevel(heard map[string]greeting) error {
	for addr, x := range heard {
		mine := g.belonging.cluster()
		if x.Cluster != "" && (mine == "" || mine == x.Cluster) &&
			x.release.Level > g.program.Newest {
			return fmt.Errorf("coord: %w: member %s at %s is of version %s and at level %d, and "+
				"this one knows levels up to %d: start the version that the others run; nothing "+
				"was changed in %s",
				ErrOldProgram, x.Name, addr, x.release.version(), x.release.Level, g.program.Newest,
				g.belonging.dir.Path())
		}
	}
	return nil
}
