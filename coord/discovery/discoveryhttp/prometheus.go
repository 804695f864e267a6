package discoveryhttp

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
	"github.com/strata-coord/strata/tiers"
)

// target is a target group in the format of Prometheus HTTP service discovery.
type target struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels"`
}

// servicesAtOnce limits how many services one request loads concurrently.
const servicesAtOnce = 32

// targets serves GET /v1/http_sd. It lists all instances of the selected services, including those
// that are not ready. The meta parameters select instances, as in a lookup. With port=NAME, it
// lists only the instances that have that named port, and uses it in their addresses. Unreadable
// services are skipped and counted in a header, because Prometheus defines the body.
func (h *Handler) targets(w http.ResponseWriter, r *http.Request) error {
	selected, err := parseView(r, "")
	if err != nil {
		return err
	}
	q := r.URL.Query()
	names, port := q["service"], q.Get("port")
	if len(names) > 0 && q.Get("below") != "" {
		return httpjson.BadRequest("service and below both select services: omit one of them")
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()

	if len(names) == 0 {
		if names, err = h.names(ctx, q.Get("below")); err != nil {
			return err
		}
	}
	if len(names) > maxServices {
		return httpjson.BadRequest("too many services (%d, the maximum per request is %d): select some, as in ?service=api&service=web",
			len(names), maxServices)
	}
	names = slices.Compact(slices.Sorted(slices.Values(names)))

	selection := selected.Selection.String()
	found, errs := make([][]byte, len(names)), make([]error, len(names))
	slots := make(chan struct{}, servicesAtOnce)
	var work sync.WaitGroup
	for n, name := range names {
		slots <- struct{}{}
		work.Go(func() {
			defer func() { <-slots }()
			var watcher *discovery.Watcher
			var release func()
			if watcher, release, errs[n] = h.directory.Use(ctx, name); errs[n] == nil {
				set := watcher.Set()
				key := bodyKey{service: name, selection: selection, targets: true, port: port}
				found[n] = h.bodies.get(key, set, func() []byte {
					return encodeTargets(targetsOf(name, port, selected.Instances(set)))
				})
				release()
			}
		})
	}
	work.Wait()

	hidden := 0
	for _, err := range errs {
		if errors.Is(err, tiers.ErrNoAuth) {
			hidden++
		} else if err != nil { // after an error, Prometheus keeps its previous targets
			return err
		}
	}
	w.Header().Set("Strata-Hidden", strconv.Itoa(hidden))

	found = slices.DeleteFunc(found, func(elements []byte) bool { return len(elements) == 0 })
	send(w, "application/json", slices.Concat([]byte("["), bytes.Join(found, []byte(",")), []byte("]\n")))
	return nil
}

// encodeTargets encodes targets as the elements of a JSON array, without its brackets.
func encodeTargets(all []target) []byte {
	if len(all) == 0 {
		return nil
	}
	b := encode(all)
	return b[len("[") : len(b)-len("]\n")]
}

// invalidLabelChars matches the characters that Prometheus does not allow in label names.
var invalidLabelChars = regexp.MustCompile(`[^a-zA-Z0-9_]`)

func targetsOf(service, port string, instances iter.Seq[*discovery.Instance]) (all []target) {
	for i := range instances {
		addr := i.AddrOf(port)
		if discovery.CheckAddr(addr) != nil {
			continue
		}
		t := target{[]string{addr}, make(map[string]string)}
		label := func(name, value string) {
			if value != "" {
				t.Labels["__meta_strata_"+invalidLabelChars.ReplaceAllLiteralString(name, "_")] =
					strings.ToValidUTF8(value, "?")
			}
		}
		for name, value := range servicejson.MetadataOf(i) {
			label("metadata_"+name, value)
		}
		for name, n := range i.Ports {
			label("port_"+name, strconv.Itoa(n))
		}
		label("service", service)
		label("id", i.ID)
		label("address", i.Addr)
		label("state", i.State.String())
		label("zone", i.Zone)
		label("version", i.Version)
		all = append(all, t)
	}
	return all
}
