package migratecmd

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strconv"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/internal/migration"
)

// defaultPort is the port on which "strata migrate run" listens.
const defaultPort = "7390"

// site describes the ZooKeeper ensemble to be migrated, according to the local server's zoo.cfg.
type site struct {
	config, keyFile string
	overrides       map[string]string // addresses of the agents, by server ID

	zoo     *settings.ZooKeeper
	name    string // of this server
	peers   []cutover.Peer
	members []migration.Member
	addrs   map[string]string // addresses of the agents, by name
}

func (s *site) registerPeers(f *pflag.FlagSet) {
	f.StringToStringVar(&s.overrides, "peers", nil, "`ID=HOST:PORT,...` of \"strata migrate run\" on each server (default: the hosts in zoo.cfg, port "+defaultPort+"; a standalone server has ID 0)")
}

func (s *site) register(f *pflag.FlagSet) {
	f.SortFlags = false
	f.StringVar(&s.config, "config", "", "this server's zoo.cfg `FILE`")
	f.StringVar(&s.keyFile, "key-file", "", "`FILE` containing the cluster key")
	s.registerPeers(f)
}

// open reads the configuration. The caller must close the network.
func (s *site) open() (_ *cutover.Network, err error) {
	if s.config == "" || s.keyFile == "" {
		return nil, errors.New("--config and --key-file are required: specify this server's zoo.cfg, and the same file from \"strata key\" on all servers")
	}
	if s.zoo, err = settings.ReadZooKeeper(s.config); err != nil {
		return nil, err
	}
	s.name, s.addrs = fmt.Sprint("server.", s.zoo.Self.ID), make(map[string]string)
	add := func(id int64, host string, voter bool) string {
		name := fmt.Sprint("server.", id)
		s.peers = append(s.peers, cutover.Peer{Name: name, Voter: voter})
		s.addrs[name] = cmp.Or(s.overrides[strconv.FormatInt(id, 10)], net.JoinHostPort(host, defaultPort))
		return name
	}
	for _, x := range s.zoo.Servers {
		s.members = append(s.members, migration.Member{
			Name: add(x.ID, x.Peers[0].Host, !x.Observer), Address: x.Peers[0].Addr(), Voter: !x.Observer,
		})
	}
	if len(s.zoo.Servers) == 0 {
		add(0, "127.0.0.1", true)
	}
	for id := range s.overrides {
		if s.addrs["server."+id] == "" {
			return nil, fmt.Errorf("--peers: %s has no server with ID %q", s.config, id)
		}
	}
	return cutover.NewNetwork(s.keyFile, s.addrs)
}

func isWildcard(host string) bool { return net.ParseIP(host).IsUnspecified() }
