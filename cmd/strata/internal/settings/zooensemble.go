package settings

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/ensemble"
	"github.com/strata-coord/strata/internal/resolver"
)

// ZooKeeper describes the server that a zoo.cfg configures.
type ZooKeeper struct {
	DataDir, LogDir string
	Servers         []ensemble.Server // sorted by ID; empty for a standalone server
	Self            ensemble.Server
	Keys            map[string]string // all keys, as they are written
}

// ReadZooKeeper reads a zoo.cfg, its dynamic configuration file and the server's myid file.
func ReadZooKeeper(path string) (*ZooKeeper, error) {
	src, err := readConfig(path)
	if err != nil {
		return nil, err
	}
	z, err := parseZooCfg(path, src)
	if err != nil {
		return nil, err
	}
	c := &ZooKeeper{DataDir: z.get(zooDataDir), Keys: make(map[string]string)}
	c.LogDir = cmp.Or(z.get("dataLogDir"), c.DataDir)
	if c.DataDir == "" {
		return nil, fmt.Errorf("%s has no %s: --config must be the server's zoo.cfg", path, zooDataDir)
	}
	for _, key := range z.p.Keys() {
		c.Keys[key] = z.get(key)
	}
	if c.Servers, c.Self, err = z.servers(); err != nil {
		return nil, err
	}
	slices.SortFunc(c.Servers, func(a, b ensemble.Server) int { return cmp.Compare(a.ID, b.ID) })
	return c, nil
}

// Published returns the content of /zookeeper/config on this ZooKeeper server.
func (c *ZooKeeper) Published() string {
	if len(c.Servers) == 0 ||
		len(c.Servers) == 1 && !strings.EqualFold(c.Keys["standaloneEnabled"], "false") {
		return ""
	}
	servers := slices.Clone(c.Servers)
	for i, s := range servers {
		if strings.HasPrefix(s.Client, ":") {
			servers[i].Client = "0.0.0.0" + s.Client
		}
	}
	// A reconfiguration records its version in the name of the dynamic configuration file.
	_, suffix, _ := strings.Cut(filepath.Base(c.Keys[zooDynamicFile]), ".dynamic.")
	version, err := strconv.ParseUint(suffix, 16, 63)
	if err != nil {
		version = 0
	}
	return fmt.Sprintf("%s\nversion=%x", ensemble.Format(servers), version)
}

// servers returns the server.N lines, and the one for this server.
func (z *zooFile) servers() (all []ensemble.Server, self ensemble.Server, err error) {
	for _, key := range z.p.Keys() {
		if strings.HasPrefix(key, "server.") {
			// Java's String.split ignores trailing separators.
			s, err := ensemble.Parse(key + "=" + strings.TrimRight(z.get(key), ";:"))
			if err != nil {
				return nil, self, z.annotateError(key, err)
			}
			all = append(all, s)
		}
	}
	if len(all) > 0 {
		if self, err = z.localServer(all); err != nil {
			return nil, self, fmt.Errorf("%s: %w", z.path, err)
		}
	}
	return all, self, nil
}

// localServer returns the server.N entry whose ID is stored in dataDir/myid.
func (z *zooFile) localServer(servers []ensemble.Server) (ensemble.Server, error) {
	path := filepath.Join(z.get(zooDataDir), "myid")
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return ensemble.Server{}, fmt.Errorf(
			"the file has server.ID lines, so %s must exist and contain this server's ID", path)
	}
	if err != nil {
		return ensemble.Server{}, fmt.Errorf("read this server's ID: %w", err)
	}
	id, err := ensemble.ParseID(string(b))
	if err != nil {
		return ensemble.Server{}, fmt.Errorf("%s: %w", path, err)
	}
	i := slices.IndexFunc(servers, func(s ensemble.Server) bool { return s.ID == id })
	if i < 0 {
		return ensemble.Server{}, fmt.Errorf(
			"%s contains ID %d, but there is no server.%d line", path,
			id, id)
	}
	return servers[i], nil
}

// setMembers derives the membership from the server.N lines and the myid file.
func (z *zooFile) setMembers() error {
	servers, me, err := z.servers()
	if err != nil || len(servers) == 0 {
		return err
	}
	bind, advertise, err := z.ownAddresses(servers, me)
	if err != nil {
		return err
	}

	var join []string
	for _, s := range servers {
		switch {
		case s.Observer: // bootstrap waits for every join address, so omit observers
		case s.ID == me.ID && advertise != "":
			join = append(join, advertise)
		default:
			join = append(join, s.Peers[0].Addr())
		}
	}
	role, expect := string(coord.Voter), len(join)
	if me.Observer {
		role, expect = string(coord.Replica), 1
	}

	if len(servers) == 1 {
		join = nil // an address in --join would open the peer port to other members
	}

	values := [][2]string{
		{"name", "server." + strconv.FormatInt(me.ID, 10)}, {"bind", bind}, {"advertise", advertise},
		{"join", strings.Join(join, ",")}, {"bootstrap-expect", strconv.Itoa(expect)}, {"role", role},
	}
	if me.Client != "" && z.get(zooClientPort) == "" {
		values = append(values, [2]string{"zk-listen", me.Client})
	}
	_, spec, _ := strings.Cut(strings.NewReplacer(":participant", "", ":observer", "").Replace(me.String()), "=")
	if len(spec)+len(z.flagValue("zk-advertise")) <= maxServerSpec {
		values = append(values, [2]string{"zk-server-spec", spec})
	} else {
		values = append(values, [2]string{"zk-advertise", cmp.Or(me.Client, coord.NoClientAddress)})
	}

	for _, v := range values {
		if err := z.set(v[0], v[1]); err != nil {
			return err
		}
	}
	return nil
}

// maxServerSpec is the limit of coord.Config.ServerSpec, less the host that a bare port receives.
const maxServerSpec = 200 - len("0.0.0.0:")

// ownAddresses returns the values of --bind and --advertise. A server listens on all interfaces if
// its own line has a wildcard, or with quorumListenOnAllIPs. If the line then lacks an address that
// other hosts can reach, the server advertises the one from which it connects to them.
func (z *zooFile) ownAddresses(
	servers []ensemble.Server, me ensemble.Server,
) (bind, advertise string, err error) {
	own := me.Peers[0]
	wildcard := isWildcard(own.Host)
	onAll := strings.EqualFold(z.get("quorumListenOnAllIPs"), "true")
	if !wildcard && !onAll || len(servers) == 1 || z.flags.Changed("bind") {
		return own.Addr(), "", nil
	}
	bind = net.JoinHostPort("0.0.0.0", own.Quorum)
	if wildcard {
		bind = own.Addr()
	}
	if z.flags.Changed("advertise") {
		return bind, z.flagValue("advertise"), nil
	}
	var local net.IP
	for _, s := range servers {
		if s.ID != me.ID && (local == nil || local.IsLoopback()) {
			if ip := sourceAddress(s.Peers[0]); ip != nil {
				local = ip
			}
		}
	}
	switch {
	case wildcard && local == nil:
		return "", "", z.annotateError(fmt.Sprint("server.", me.ID),
			errors.New("cannot determine this server's address, because there is no route to another server: set --advertise"))
	case wildcard:
	case local == nil || local.IsLoopback(): // the ensemble is confined to this host
		return own.Addr(), "", nil
	case !sourceAddress(own).IsLoopback():
		return bind, own.Addr(), nil
	}
	return bind, net.JoinHostPort(local.String(), own.Quorum), nil
}

// sourceAddress returns the local address from which this host would connect to p, or nil. It sends
// no packet to p.
func sourceAddress(p ensemble.Peer) net.IP {
	conn, err := new(resolver.Dialer).DialContext(context.Background(), "udp", p.Addr())
	if err != nil {
		return nil
	}
	defer conn.Close()
	if addr, ok := conn.LocalAddr().(*net.UDPAddr); ok {
		return addr.IP
	}
	return nil
}
