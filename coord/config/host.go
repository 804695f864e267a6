package config

import (
	"net"
	"os"
	"strings"

	"github.com/strata-coord/strata/internal/recipe/stage"
)

// Host identifies the machine that an application runs on, so that a rollout can select it as a
// canary; see package rollout. By default, the name is $STRATA_HOST or else the machine's host
// name, and the labels come from $STRATA_LABELS, such as "zone=b,ring=canary".
type Host struct {
	Name   string // stages select hosts by this name; if it is empty, none selects the host
	Labels map[string]string
}

// On returns a Node that presents itself as host h when rollouts select canaries, overriding the
// name and labels from the environment. To use it with a Group, call NewGroup(On(node, h)).
func On(node Node, h Host) Node { return hostNode{node, h} }

// HostOf returns the host name and labels by which rollouts select node as a canary: those passed
// to [On], or else the defaults described at [Host]. The caller must not modify the labels.
func HostOf(node Node) Host { return Host(hostOf(node)) }

type hostNode struct {
	Node
	host Host
}

func hostOf(node Node) stage.Host {
	switch n := node.(type) {
	case hostNode:
		return stage.Host(n.host)
	case *Group:
		return hostOf(n.node)
	}
	h := stage.Host{Name: os.Getenv("STRATA_HOST"), Labels: make(map[string]string)}
	if h.Name == "" {
		h.Name, _ = os.Hostname() // a host without a name is never a canary
	}
	for label := range strings.SplitSeq(os.Getenv("STRATA_LABELS"), ",") {
		if key, value, ok := strings.Cut(strings.TrimSpace(label), "="); ok {
			h.Labels[key] = value
		}
	}
	return h
}

// addresses returns up to 20 of this machine's global unicast IP addresses.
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
