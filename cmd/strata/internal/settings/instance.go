package settings

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/hostaddr"
	"github.com/strata-coord/strata/tiers"
)

// ServiceDir returns the znode path of a service, given its name or an absolute path.
func ServiceDir(name string) (string, error) {
	path := name
	if !strings.HasPrefix(name, "/") {
		path = "/services/" + name
	}
	if path == "/" || !tiers.ValidPath(path) {
		return "", fmt.Errorf(
			"invalid service name %q: want a name such as api, or a path such as /services/api",
			name)
	}
	return path, nil
}

// InstanceFlags describe a service instance and its health check, as flags of "strata services
// register" or as keys of a services entry.
type InstanceFlags struct {
	instance discovery.Instance
	check    checkFlags
}

// Register adds the options of an instance to f.
func (r *InstanceFlags) Register(f *pflag.FlagSet) {
	f.SortFlags = false
	i := &r.instance
	f.StringVar(&i.ID, "id", "", "instance `ID`, unique within the service (default: HOST:PORT)")
	f.StringVar(&i.Zone, "zone", "",
		"`ZONE` of the instance; callers prefer instances in their own zone")
	f.StringVar(&i.Version, "version", "", "application `VERSION` of the instance")
	f.Float64Var(&i.Weight, "weight", 1,
		"relative load-balancing weight `N` of the instance, from 0.001 to 1000")
	f.StringToIntVar(&i.Ports, "port", nil,
		"additional named port of the instance, as `NAME=PORT`; repeatable")
	f.StringToStringVar(&i.Meta, "meta", nil,
		"instance metadata, as `KEY=VALUE`; repeatable")
	r.check.register(f)
}

// Read validates the flags, and returns the instance at address. It needs no cluster, and reads no
// file. Before the caller registers the instance, it must call [CheckCA.Load] and
// [ResolveAddress].
//
// After an error about an option that no check uses, the instance is valid, but has no check.
func (r *InstanceFlags) Read(
	address string, flags *pflag.FlagSet,
) (i discovery.Instance, ca *CheckCA, err error) {
	i = r.instance
	if err := discovery.CheckAddr(address); err != nil && !errors.Is(err, hostaddr.ErrWildcard) {
		return i, nil, fmt.Errorf("%w: specify the address that callers connect to, such as 10.0.0.5:9090, or :9090 for this host's", err)
	}
	i.Addr = address
	if id := cmp.Or(i.ID, address); strings.Contains(id, "/") || !tiers.ValidPath("/"+id) {
		return i, nil, fmt.Errorf("--id %q is not a valid znode name", id)
	}

	if !(i.Weight >= 0.001 && i.Weight <= 1000) {
		return i, nil, fmt.Errorf("--weight %v: want 0.001 to 1000; to stop requests to an instance, drain it", i.Weight)
	}
	if text, ok := i.Meta["weight"]; !cli.FlagGiven(flags.Lookup("weight")) {
		i.Weight = 0 // unset, so that the flag's default does not override --meta weight=N
		if n, err := strconv.ParseFloat(strings.TrimSpace(text), 64); ok && (err != nil || !(n > 0)) {
			return i, nil, fmt.Errorf("--meta weight=%q: want a number from 0.001 to 1000; to stop requests to an instance, drain it", text)
		}
	}

	for name, port := range i.Ports {
		if port < 1 || port > math.MaxUint16 {
			return i, nil, fmt.Errorf("--port %q is %d: want 1 to 65535", name, port)
		}
	}

	if err := r.check.checkSelection(flags); err != nil {
		return i, nil, err
	}
	if port := r.check.check.Port; port != "" && i.Ports[port] == 0 {
		return i, nil, fmt.Errorf("--check-port %s: there is no --port %s=PORT", port, port)
	}
	i.Check, ca, err = r.check.read()
	return i, ca, err
}

// HasWildcardHost reports whether the address of i stands for this host's, as ":80" does.
func HasWildcardHost(i *discovery.Instance) bool {
	return errors.Is(discovery.CheckAddr(i.Addr), hostaddr.ErrWildcard)
}

// ResolveAddress replaces a wildcard host in the address of i, and then derives the default ID from
// that address. node is the member or connected agent; see [hostaddr.Resolve].
func ResolveAddress(i *discovery.Instance, node tiers.Provider) error {
	if HasWildcardHost(i) {
		addr, err := hostaddr.Resolve(i.Addr, node)
		if err != nil {
			return err
		}
		i.Addr = addr
	}
	i.ID = cmp.Or(i.ID, i.Addr)
	return nil
}
