package config

import (
	"net"
	"os"
	"strings"

	"github.com/strata-coord/strata/coord/internal/stage"
)

// Host is where a program runs, for releases that only some hosts have at first: see package
// rollout. By default it is the machine's name, or STRATA_HOST, with the labels in STRATA_LABELS,
// like "zone=b,ring=canary".
type Host struct {
	Name   string // a staged release goes to a share of these names
	Labels map[string]string
}

// On returns node for a program that runs on h. It is for programs that know better than the
// environment. For a Group: NewGroup(On(node, h)).
func On(node Node, h Host) Node { return hosted{node, h} }

// HostOf returns the host name and labels that staged releases use for node: those passed to [On],
// or else the defaults described at [Host]. The caller must not modify the labels.
func HostOf(node Node) Host { return Host(hostOf(node)) }

type hosted struct {
	Node
	host Host
}

func hostOf(node Node) stage.Host {
	switch n := node.(type) {
	case hosted:
		return stage.Host(n.host)
	case *Group:
		return hostOf(n.node)
	}
	h := stage.Host{Name: os.Getenv("STRATA_HOST"), Labels: make(map[string]string)}
	if h.Name == "" {
		h.Name, _ = os.Hostname() // without a name, it is never among the first
	}
	for label := range strings.SplitSeq(os.Getenv("STRATA_LABELS"), ",") {
		if key, value, ok := strings.Cut(strings.TrimSpace(label), "="); ok {
			h.Labels[key] = value
		}
	}
	return h
}

// addresses are those of this machine that others may know it by.
func addresses() (all []string) {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return nil
	}
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() && len(all) < 20 {
			all = append(all, n.IP.String())
		}
	}
	return all
}
