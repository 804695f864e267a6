package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/discovery"
)

// shop simulates an application on one host. In this example, all hosts share one process.
type shop struct {
	features *config.Value[Features]
	instance *discovery.Registration
}

// openShop starts a shop whose health check fails while its configured limit is zero.
func openShop(ctx context.Context, node *coord.Node, host string) (*shop, error) {
	s := new(shop)
	var err error
	s.features, err = config.Bind[Features](ctx, config.On(node, config.Host{Name: host}),
		"/config/features", config.YAML)
	if err != nil {
		return nil, err
	}
	s.instance, err = discovery.Register(ctx, node, "/services/shop", discovery.Instance{
		ID: host, Addr: host + ":80",
		Check: discovery.Check{Every: 500 * time.Millisecond, Mark: true,
			Probe: func(context.Context) error {
				if s.features.Load().Limit == 0 {
					return errors.New("the limit is 0, so all requests are rejected")
				}
				return nil
			}},
	})
	if err != nil {
		s.features.Close()
		return nil, err
	}
	return s, nil
}

func closeAll(shops []*shop) error {
	errs := make(chan error, len(shops))
	for _, s := range shops {
		go func() {
			s.features.Close()
			errs <- s.instance.Close()
		}()
	}
	var all error
	for range shops {
		all = errors.Join(all, <-errs)
	}
	return all
}

// breakOnePercent rolls out a bad value to 1% of the shops. Their health checks fail, so the
// cluster rolls the release back before it reaches the others.
func breakOnePercent(ctx context.Context, node *coord.Node, out io.Writer) (err error) {
	const hosts = 100
	var shops []*shop
	defer func() { err = errors.Join(err, closeAll(shops)) }()
	for i := range hosts {
		s, err := openShop(ctx, node, fmt.Sprint("web-", i))
		if err != nil {
			return err
		}
		shops = append(shops, s)
	}
	broken := release.Release{Name: "sale", Message: "no limits", Changes: []release.Change{
		{Path: "/config/features", Value: []byte("new_checkout: true\nlimit: 0\n")},
	}}
	how := rollout.How{
		Stages: []rollout.Stage{{Percent: 1}, {Percent: 10}}, // followed by all hosts
		For:    10 * time.Second, Services: []string{"/services/shop"},
	}
	if _, err := rollout.Begin(ctx, node, broken, how); err != nil {
		return err
	}
	printed := 0
	for r, err := range rollout.Follow(ctx, node, "sale") {
		if err != nil {
			return err
		}
		for ; printed < len(r.Log); printed++ {
			fmt.Fprintf(out, "release sale: %s\n", r.Log[printed].What)
		}
	}
	for _, s := range shops {
		for s.features.Load().Limit == 0 {
			if err := waitForChange(ctx, s.features); err != nil {
				return err
			}
		}
	}
	fmt.Fprintf(out, "all %d shops are healthy\n", hosts)
	return nil
}
