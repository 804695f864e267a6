package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
)

const settingsPath = "/config/greeter"

type settings struct {
	Greeting string `json:"greeting"`
}

// service is one instance of an HTTP service that embeds a member.
type service struct {
	node     *coord.Node
	settings *config.Value[settings]
}

// startService does not wait for Node.Ready, which would block until there is a quorum.
func startService(ctx context.Context, cfg coord.Config) (*service, error) {
	node, err := coord.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	// Without a leader, the member serves its saved configuration after five seconds. The default
	// applies only if it has none, or if the deadline passes first.
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	value, err := config.Bind(ctx, node, settingsPath, config.JSON,
		config.WithDefault(settings{Greeting: "hello"}))
	if err != nil {
		return nil, errors.Join(err, node.Close())
	}
	return &service{node, value}, nil
}

func (s *service) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	fmt.Fprintln(w, s.settings.Load().Greeting)
}

func (s *service) Close() error {
	s.settings.Close()
	return s.node.Close()
}
