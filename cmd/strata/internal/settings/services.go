package settings

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/text/confparse"
)

// maxServices limits the entries of the services setting.
const maxServices = 1000

// Service is one entry of the services setting: an instance to keep registered.
type Service struct {
	Dir      string             // the path of the service
	Instance discovery.Instance // as written; see ResolveAddress
	CA       *CheckCA           // of the instance's check, or nil
	Login    string             // the name of the login file, or empty
	// Fault is not nil if the entry has an option that no check uses. That fails only this entry,
	// and not the file, on which the host's other clients depend. The entry's check then always
	// returns Fault, which also removes an instance that an earlier process has left registered. A
	// reload does not replace a valid entry with such a one.
	Fault error

	source *document.Node // the entry as written in the file
}

// Path returns the path of the instance's znode, except that a wildcard host is not resolved.
func (s *Service) Path() string { return s.Dir + "/" + cmp.Or(s.Instance.ID, s.Instance.Addr) }

// locate adds the position of the entry to err.
func (s *Service) locate(err error) error {
	return fmt.Errorf("services: line %d: %w", s.source.Line, err)
}

// Equal reports whether s and o were parsed from identical entries.
func (s *Service) Equal(o *Service) bool { return sameYAML(s.source, o.source) }

// Services is the value of the services key. Its flag is hidden, and exists only to define the key.
type Services []Service

// Equal reports whether s and o were parsed from identical lists.
func (s *Services) Equal(o Services) bool { return sameYAML(s.yaml(), o.yaml()) }

// String implements pflag.Value.
func (s *Services) String() string { return "" }

// Type implements pflag.Value.
func (s *Services) Type() string { return "services" }

// Set implements pflag.Value.
func (s *Services) Set(string) error {
	return errors.New(`list the services in the --config file, or run "strata services register"`)
}

// setYAML parses the services key, which is a list of mappings.
func (s *Services) setYAML(n *document.Node) error {
	switch {
	case n.Kind == document.Null:
		return nil
	case n.Kind != document.List:
		return errors.New(`want a list of entries such as {name: web, address: "10.0.0.5:80"}`)
	case len(n.Items) > maxServices:
		return fmt.Errorf("the list has %d entries: want at most %d", len(n.Items), maxServices)
	}

	var errs confparse.Errors
	lines := make(map[string]int) // by the path of the instance
	for _, item := range n.Items {
		x, err := readService(item)
		if err != nil {
			errs.Add(err)
			continue
		}
		first, repeated := lines[x.Path()]
		errs.AddIf(repeated, "line %d: instance %s is already listed in line %d: remove one, or give each its own id",
			item.Line, x.Path(), first)
		lines[x.Path()] = item.Line
		*s = append(*s, x)
	}
	return errs.Err()
}

// yaml is the inverse of setYAML.
func (s *Services) yaml() *document.Node {
	all := &document.Node{Kind: document.List}
	for i := range *s {
		all.Items = append(all.Items, (*s)[i].source)
	}
	return all
}

// checkServices returns the errors of the services setting that parsing does not report: faulty
// entries, and CA files that cannot be loaded.
func (s *Common) checkServices(log *slog.Logger) error {
	var found, errs confparse.Errors
	for i := range s.Services {
		if x := &s.Services[i]; x.Fault != nil {
			found.Add(x.locate(x.Fault))
		}
	}
	found.Add(make(CheckCAs).Load(s.Services, log))
	for _, err := range found {
		errs.Add(fmt.Errorf("%s: %w", s.file.path, err))
	}
	return errs.Err()
}

// readService parses an entry, whose keys are name, address and the flags of "strata services
// register". Its errors name the line.
func readService(n *document.Node) (x Service, err error) {
	if n.Kind != document.Map && n.Kind != document.Null {
		return x, fmt.Errorf("line %d: %w", n.Line, document.ErrNotMapping)
	}
	x.source = n
	var flags InstanceFlags
	keys := pflag.NewFlagSet("services", pflag.ContinueOnError)
	name, address := keys.String("name", "", ""), keys.String("address", "", "")
	flags.Register(keys)
	cli.LoginFlag(keys, &x.Login)

	var errs confparse.Errors
	for i, key := range n.Keys {
		value := n.Items[i]
		switch {
		case isEmpty(value) && keys.Lookup(key) != nil:
			err = fmt.Errorf("%s has an empty value: set one, or remove the key", key)
		case key == "meta":
			flags.instance.Meta, err = readMap(key, value, "TEXT", func(s string) (string, error) { return s, nil })
		case key == "port":
			flags.instance.Ports, err = readMap(key, value, "PORT", strconv.Atoi)
		default:
			err = setFromFile(key, value, keys)
		}
		errs.AddIf(err != nil, "line %d: %w", value.Line, err)
	}
	errs.AddIf(len(errs) == 0 && (*name == "" || *address == ""),
		"line %d: the entry needs the keys name and address", n.Line)
	if len(errs) > 0 {
		return x, errs
	}

	x.Dir, err = ServiceDir(*name)
	if err == nil {
		x.Instance, x.CA, err = flags.Read(*address, keys)
	}
	if fault, ok := errors.AsType[*unusedOptionError](err); ok {
		x.Fault, err = fault, nil
		x.Instance.Check.Probe = func(context.Context) error { return fault }
	}
	if err == nil && x.Login != "" {
		_, _, err = cli.ReadLogin(x.Login)
	}
	errs.AddIf(err != nil, "line %d: %w", n.Line, err)
	return x, errs.Err()
}

// isEmpty reports whether n is or contains an empty value, such as an unset template variable.
func isEmpty(n *document.Node) bool {
	isBlank := func(text string) bool { return strings.TrimSpace(text) == "" }
	if n.Kind == document.Map {
		return len(n.Keys) == 0 || slices.ContainsFunc(n.Keys, isBlank) || slices.ContainsFunc(n.Items, isEmpty)
	}
	texts, err := n.Texts()
	return err == nil && isBlank(strings.Join(texts, ""))
}

// readMap parses a setting whose value is a mapping of scalars. kind names those in errors.
func readMap[T any](
	key string, n *document.Node, kind string, parse func(string) (T, error),
) (map[string]T, error) {
	invalid := fmt.Errorf("%s: want a mapping of NAME: %s", key, kind)
	if n.Kind != document.Map {
		return nil, invalid
	}
	all := make(map[string]T)
	for i, item := range n.Items {
		value, err := parse(item.Text)
		if err != nil || !item.IsScalar() {
			return nil, invalid
		}
		all[n.Keys[i]] = value
	}
	return all, nil
}
