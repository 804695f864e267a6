package filesync

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"text/template"

	"github.com/Masterminds/sprig/v3"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/tiers"
)

// maxRenderedSize limits the output of a template, in bytes.
const maxRenderedSize = 64 << 20

// execute renders a template. local is false if the template is stored in a znode.
func (r *renderer) execute(name, text string, local bool) ([]byte, error) {
	publicText := text
	if r.protected {
		publicText = ""
	}
	var out limitedBuffer
	t, err := template.New(name).Option("missingkey=error").
		Funcs(r.functions(text, local)).Parse(text)
	if err == nil {
		rejectNullOutput(t)
		err = t.Execute(&out, nil)
	}
	if err != nil && r.protected {
		err = redact(err, name, publicText)
	}
	return out.Bytes(), err
}

// newLibrary returns the template functions that depend only on their arguments. A random result
// would make every pass rewrite the file and reload the service. The deprecated randInt remains
// because users' templates may use it.
func newLibrary() template.FuncMap {
	f := sprig.HermeticTxtFuncMap()
	for name := range f {
		if strings.HasPrefix(name, "gen") || strings.HasPrefix(name, "encrypt") {
			delete(f, name)
		}
	}
	for _, name := range []string{"ago", "bcrypt", "htpasswd", "shuffle"} {
		delete(f, name)
	}
	adaptNumberFunctions(f)
	maps.Copy(f, template.FuncMap{
		"fromJson":     parserFor(document.JSON),
		"mustFromJson": parserFor(document.JSON),
		"fromYaml":     parserFor(document.YAML),
		"fromToml":     parserFor(document.TOML),
		"fromDotenv":   parserFor(document.DotEnv),
		"toYaml":       encodeYAML,
		"keys":         sortedKeys,
		"values":       sortedValues,
	})
	return f
}

// functions returns the FuncMap for the template with the given text.
func (r *renderer) functions(text string, local bool) template.FuncMap {
	f := make(template.FuncMap)
	for name, fn := range r.library {
		// Register only the functions that the template mentions, because registering all of them
		// would dominate the cost of an idle pass.
		if strings.Contains(text, name) {
			f[name] = fn
		}
	}
	host := config.HostOf(r.tree)
	maps.Copy(f, template.FuncMap{
		"value":    r.value,
		"exists":   r.exists,
		"children": r.children,
		"services": r.services,
		"hostname": func() string { return host.Name },
		"label":    func(key string) string { return host.Labels[key] },
		"labels": func() map[string]any { // the type that sprig's dict functions accept
			labels := make(map[string]any)
			for key, value := range host.Labels {
				labels[key] = value
			}
			return labels
		},
		"env": func(key string) (string, error) {
			if !local { // write access to a znode must not reveal the credentials of hosts
				return "", errors.New("the env function is only available in local templates: use a host label instead")
			}
			return os.Getenv(key), nil
		},
	})
	return f
}

func parserFor(format document.Format) func(string) (any, error) {
	return func(text string) (any, error) {
		doc, err := document.Parse([]byte(text), format)
		if errors.Is(err, document.ErrEmpty) && format != document.JSON {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		return addSpellings(doc.Value(), doc.TemplateValue()), nil
	}
}

func encodeYAML(v any) (string, error) {
	text, err := document.Encode(v, document.YAML)
	return strings.TrimSuffix(string(text), "\n"), err
}

func sortedKeys(dicts ...map[string]any) []string {
	keys := []string{}
	for _, dict := range dicts {
		keys = slices.AppendSeq(keys, maps.Keys(dict))
	}
	slices.Sort(keys)
	return keys
}

func sortedValues(dict map[string]any) []any {
	values := []any{}
	for _, key := range sortedKeys(dict) {
		values = append(values, dict[key])
	}
	return values
}

// limitedBuffer rejects writes beyond maxRenderedSize.
type limitedBuffer struct{ bytes.Buffer }

func (l *limitedBuffer) Write(b []byte) (int, error) {
	if l.Len()+len(b) > maxRenderedSize {
		return 0, fmt.Errorf("template output exceeds %d bytes", maxRenderedSize)
	}
	return l.Buffer.Write(b)
}

// redactedError hides the text of its cause, which remains available to errors.Is.
type redactedError struct {
	message string
	cause   error
}

func (e *redactedError) Error() string { return e.message }
func (e *redactedError) Unwrap() error { return e.cause }

// redact reduces a template error to its position and a reason that cannot reveal a secret value.
// Any template function may echo its arguments, so only known messages and literals that occur in
// publicText are kept.
func redact(err error, name, publicText string) error {
	prefix := "template: " + name
	rest := strings.TrimPrefix(err.Error(), prefix)
	position := strings.TrimSuffix(rest[:len(rest)-len(strings.TrimLeft(rest, ":0123456789"))], ":")
	reason := "details omitted because the template reads a protected value"
	if message, ok := document.Redact(err); ok {
		reason = message
	}
	if _, message, ok := strings.Cut(rest, "error calling fail: "); ok &&
		strings.Contains(publicText, "fail "+strconv.Quote(message)) {
		reason = message
	}
	for _, known := range []error{tiers.ErrNoNode, tiers.ErrNoAuth, tiers.ErrUnavailable, errNull} {
		if errors.Is(err, known) {
			reason = known.Error()
		}
	}
	return &redactedError{prefix + position + ": " + reason, err}
}
