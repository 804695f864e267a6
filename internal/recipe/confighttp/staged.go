package confighttp

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/tiers"
)

// Staged is the JSON form of a staged release whose rollout has not reached all hosts. Fields may
// be added.
type Staged struct {
	Name    string         `json:"name"`
	Message string         `json:"message,omitempty"`
	By      string         `json:"by,omitempty"`
	State   rollout.State  `json:"state"`
	Why     string         `json:"why"`    // the reason for the current state
	Stages  []string       `json:"stages"` // in rollout order; all hosts follow the last stage
	Stage   int            `json:"stage"`  // index of the current stage, or -1 before the first
	While   []string       `json:"while"`  // health conditions on metrics that must hold
	Paths   []string       `json:"paths"`
	Time    time.Time      `json:"time"` // when the rollout started
	Log     []rollout.Step `json:"log"`
}

func stagedOf(r *rollout.Record) Staged {
	x := Staged{Name: r.Name, Message: r.Message, By: r.By, State: r.State, Why: r.Why,
		Stages: []string{}, Stage: r.Stage, While: append([]string{}, r.While...),
		Paths: []string{}, Time: r.Begun(),
		Log: append([]rollout.Step{}, r.Log...)}
	for _, s := range r.Stages {
		x.Stages = append(x.Stages, s.String())
	}
	for _, c := range r.Changes {
		x.Paths = append(x.Paths, c.Path)
	}
	return x
}

// staged returns the visible unfinished and rolled-back rollouts. The list needs no limit of its own,
// because the cluster retains a limited number of records.
func (h *Handler) staged(ctx context.Context, visible *visibility) ([]Staged, error) {
	all, err := rollout.List(ctx, h.cfg.Node)
	list := []Staged{}
	for i := range all {
		if all[i].State != rollout.Released && !visible.hidesRollout(ctx, &all[i]) {
			list = append(list, stagedOf(&all[i]))
		}
	}
	return list, err
}

// asCaller returns the tree with the ACL identities of the client that sent r, and that client's
// name for a rollout's log.
func (h *Handler) asCaller(r *http.Request) (tree apptier.View, operator string) {
	caller := h.cfg.Caller(r)
	if len(caller) > 0 {
		operator = caller[0].ID
		if caller[0].Scheme == "digest" { // the record is public, so omit the password hash
			operator, _, _ = strings.Cut(operator, ":")
		}
	}
	return apptier.View{Tree: tiers.As(h.cfg.Node.Tier(), caller...)}, operator
}

// ServePause serves PUT /v1/config/releases/{name}/pause.
func (h *Handler) ServePause(w http.ResponseWriter, r *http.Request) { h.ifVisible(h.pause)(w, r) }

func (h *Handler) pause(ctx context.Context, r *http.Request) (any, error) {
	tree, operator := h.asCaller(r)
	record, err := rollout.Pause(ctx, tree, r.PathValue("name"), operator)
	return stagedOf(&record), err
}

// ServeResume serves PUT /v1/config/releases/{name}/resume.
func (h *Handler) ServeResume(w http.ResponseWriter, r *http.Request) { h.ifVisible(h.resume)(w, r) }

func (h *Handler) resume(ctx context.Context, r *http.Request) (any, error) {
	tree, operator := h.asCaller(r)
	record, err := rollout.Resume(ctx, tree, r.PathValue("name"), operator)
	return stagedOf(&record), err
}

// withdraw rolls back a staged release that has not reached all hosts. done is false if the request
// does not name such a release.
func (h *Handler) withdraw(
	ctx context.Context, r *http.Request,
) (x Release, done bool, err error) {
	name := r.PathValue("name")
	staged, err := rollout.Get(ctx, h.cfg.Node, name)
	switch {
	case errors.Is(err, rollout.ErrNoRollout), err == nil && staged.State == rollout.Released:
		return x, false, nil
	case err != nil:
		return x, true, err
	}
	tree, operator := h.asCaller(r)
	staged, err = rollout.Withdraw(ctx, tree, name, operator, "")
	return Release{Name: name, Message: staged.Why, Undid: name, Time: time.Now().UTC(),
		Changes: []release.Changed{}}, true, err
}
