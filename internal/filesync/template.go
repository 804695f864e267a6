package filesync

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"strconv"
	"strings"
	"text/template"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/tiers"
)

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
		addGuards(t)
		err = t.Execute(&out, nil)
	}
	if err != nil && r.protected {
		err = redact(err, name, publicText)
	}
	return out.Bytes(), err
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

// limitedBuffer rejects writes beyond maxRenderedSize.
type limitedBuffer struct{ bytes.Buffer }

func (l *limitedBuffer) Write(b []byte) (int, error) {
	if l.Len()+len(b) > maxRenderedSize {
		return 0, errTooLarge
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
	if usage, ok := errors.AsType[usageError](err); ok {
		reason = usage.Error()
	}
	if _, message, ok := strings.Cut(rest, "error calling fail: "); ok &&
		strings.Contains(publicText, "fail "+strconv.Quote(message)) {
		reason = message
	}
	for _, known := range []error{tiers.ErrNoNode, tiers.ErrNoAuth, tiers.ErrUnavailable} {
		if errors.Is(err, known) {
			reason = known.Error()
		}
	}
	return &redactedError{prefix + position + ": " + reason, err}
}
