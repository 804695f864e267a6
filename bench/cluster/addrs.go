package cluster

import "github.com/strata-coord/strata/internal/testkit/process"

// Addrs has the addresses of one member. Only some kinds listen on Admin and DNS.
type Addrs struct{ Clients, Peers, Admin, DNS string }

// Addrs returns the addresses of member i.
func (c *Cluster) Addrs(i int) Addrs {
	return Addrs{c.addr(i, portClients), c.addr(i, portPeers), c.addr(i, portAdmin), c.addr(i, portDNS)}
}

// WithDNS returns a Kind whose Strata members serve DNS. It excludes [Kind.WithTLS].
func (k Kind) WithDNS() Kind {
	k.dns = true
	return k
}

// Lone returns the command line and the addresses of a one-member cluster, which the caller starts.
// The member stores its data in the subdirectory "data" of dir, which must exist.
func Lone(k Kind, port int, dir string) ([]string, Addrs, error) {
	c := &Cluster{kind: k, port: port, members: make([]*process.Process, 1)}
	cmd, err := k.command(c, 0, dir)
	if err != nil {
		return nil, Addrs{}, err
	}
	return cmd.Args, c.Addrs(0), nil
}
