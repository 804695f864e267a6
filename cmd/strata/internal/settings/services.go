package settings

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/confparse"
)

// maxServices limits the entries of the services setting.
const maxServices = 1000

// Service is one entry of the services setting: an instance to keep registered.
type Service struct {
	Dir      string // the path of the service
	Instance discovery.Instance
	Login    string // the name of the login file, or empty
	source   any    // the entry as written in the file
}

// Path returns the path of the instance's znode.
func (s *Service) Path() string { return s.Dir + "/" + s.Instance.ID }

// Equal reports whether s and o were parsed from identical entries.
func (s *Service) Equal(o *Service) bool { return reflect.DeepEqual(s.source, o.source) }

// Services is the value of the services key. Its flag is hidden, and exists only to define the key.
type Services []Service

// Equal reports whether s and o were parsed from identical lists.
func (s *Services) Equal(o Services) bool { return reflect.DeepEqual(s.yaml(), o.yaml()) }

// String implements pflag.Value.
func (s *Services) String() string { return "" }

// Type implements pflag.Value.
func (s *Services) Type() string { return "services" }

// Set implements pflag.Value.
func (s *Services) Set(string) error {
	return errors.New(`list the services in the --config file, or run "strata services register"`)
}

// setYAML parses the services key, which is a list of mappings.
func (s *Services) setYAML(n ast.Node) error {
	if n.Type() == ast.NullType {
		return nil
	}
	list, ok := n.(*ast.SequenceNode)
	switch {
	case !ok:
		return errors.New(`want a list of entries such as {name: web, address: "10.0.0.5:80"}`)
	case len(list.Values) > maxServices:
		return fmt.Errorf("the list has %d entries: want at most %d", len(list.Values), maxServices)
	}

	var errs confparse.Errors
	lines := make(map[string]int) // by the path of the instance
	for _, item := range list.Values {
		x, err := readService(item)
		if err != nil {
			errs.Add(err)
			continue
		}
		first, repeated := lines[x.Path()]
		errs.AddIf(repeated, "line %d: instance %s is already listed in line %d: remove one, or give each its own id",
			lineOf(item), x.Path(), first)
		lines[x.Path()] = lineOf(item)
		*s = append(*s, x)
	}
	return errs.Err()
}

// yaml is the inverse of setYAML.
func (s *Services) yaml() any {
	all := []any{}
	for i := range *s {
		all = append(all, (*s)[i].source)
	}
	return all
}

func lineOf(n ast.Node) int { return n.GetToken().Position.Line }

// readService parses an entry, whose keys are name, address and the flags of "strata services
// register". Its errors name the line.
func readService(n ast.Node) (x Service, err error) {
	pairs, err := confparse.YAMLMapping(n)
	if err != nil {
		return x, err
	}
	var flags InstanceFlags
	keys := pflag.NewFlagSet("services", pflag.ContinueOnError)
	name, address := keys.String("name", "", ""), keys.String("address", "", "")
	flags.Register(keys)
	cli.LoginFlag(keys, &x.Login)

	var errs confparse.Errors
	for _, pair := range pairs {
		switch key := pair.Key.GetToken().Value; {
		case isEmpty(pair.Value) && keys.Lookup(key) != nil:
			err = fmt.Errorf("%s has an empty value: set one, or remove the key", key)
		case key == "meta":
			flags.instance.Meta, err = readMap(pair, "TEXT", func(s string) (string, error) { return s, nil })
		case key == "port":
			flags.instance.Ports, err = readMap(pair, "PORT", strconv.Atoi)
		default:
			err = setFromFile(pair, keys)
		}
		errs.AddIf(err != nil, "line %d: %w", lineOf(pair.Key), err)
	}
	errs.AddIf(len(errs) == 0 && (*name == "" || *address == ""),
		"line %d: the entry needs the keys name and address", lineOf(n))
	if len(errs) > 0 {
		return x, errs
	}

	x.Dir, err = ServiceDir(*name)
	if err == nil {
		x.Instance, err = flags.Read(*address, keys)
	}
	if err == nil && x.Login != "" {
		_, _, err = cli.ReadLogin(x.Login)
	}
	if err == nil {
		err = yaml.NodeToValue(n, &x.source, yaml.UseOrderedMap())
	}
	errs.AddIf(err != nil, "line %d: %w", lineOf(n), err)
	return x, errs.Err()
}

// isEmpty reports whether n is or contains an empty value, such as an unset template variable.
func isEmpty(n ast.Node) bool {
	if values, _, err := confparse.YAMLScalars(n); err == nil {
		return strings.TrimSpace(strings.Join(values, "")) == ""
	}
	pairs, err := confparse.YAMLMapping(n)
	return err == nil && (len(pairs) == 0 || slices.ContainsFunc(pairs, func(p *ast.MappingValueNode) bool {
		return isEmpty(p.Key) || isEmpty(p.Value)
	}))
}

// readMap parses a setting whose value is a mapping of scalars. kind names those in errors.
func readMap[T any](
	setting *ast.MappingValueNode, kind string, parse func(string) (T, error),
) (map[string]T, error) {
	invalid := fmt.Errorf("%s: want a mapping of NAME: %s", setting.Key.GetToken().Value, kind)
	pairs, err := confparse.YAMLMapping(setting.Value)
	if err != nil {
		return nil, invalid
	}
	all := make(map[string]T)
	for _, pair := range pairs {
		values, list, err := confparse.YAMLScalars(pair.Value)
		if err != nil || list {
			return nil, invalid
		}
		if all[pair.Key.GetToken().Value], err = parse(values[0]); err != nil {
			return nil, invalid
		}
	}
	return all, nil
}
