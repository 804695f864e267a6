package discovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/recipe/servicedir"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Remove makes all callers drop a dead instance that they still use: see [KeptLost]. If id is
// empty, it removes all dead instances, the service's znode and its [Settings].
//
// It returns strata.ErrNotEmpty if the instance is still registered. With an empty id, it does so
// if any instance or nested service is. It returns strata.ErrNoNode if there is nothing to remove.
//
// If the service has more than 256 dead instances, the removal can take up to 10 ms per instance to
// reach callers.
func Remove(ctx context.Context, node Reader, dir, id string) error {
	path := dir
	if id != "" {
		path += "/" + id
	}
	if steps.CheckPath(path) != nil || strings.Contains(id, "/") {
		return &tiers.OpError{Op: "remove", Path: path, Err: tiers.ErrBadArguments}
	}
	t := tiers.Uncached(node.Tier())
	v, err := t.Read(ctx, tiers.Query{Path: dir, Want: tiers.WantLosses, Fresh: true})
	if errors.Is(err, tiers.ErrNoAuth) || retry.Transient(err) {
		return fmt.Errorf("remove %s: %w", path, err)
	}
	// If the member does not track vanished instances, assume that some caller may still be using
	// this one.
	dead := v.Losses == nil && id != "" || slices.ContainsFunc(v.Losses, func(l tiers.Loss) bool {
		return l.Name != "" && (id == "" || l.Name == id)
	})
	if id == "" {
		err = removeService(ctx, t, dir, dead)
		if err == nil || errors.Is(err, tiers.ErrNoNode) {
			deleted, settingsErr := deleteSettings(ctx, node, dir)
			if deleted || settingsErr != nil {
				err = settingsErr
			}
		}
	} else {
		err = removeInstance(ctx, t, dir, id, dead)
	}
	if err != nil {
		return fmt.Errorf("remove %s: %w", path, err)
	}
	return nil
}

// removeService deletes the service's znode, which makes every member forget the service's vanished
// instances.
func removeService(ctx context.Context, t tiers.Tier, dir string, dead bool) error {
	err := deleteZnode(ctx, t, dir)
	if !errors.Is(err, tiers.ErrNoNode) || !dead {
		return err
	}
	// The service's znode was a container and was deleted automatically. Recreate it and delete it
	// explicitly, because that makes the members forget the service's vanished instances.
	if err := servicedir.Create(ctx, t, dir); err != nil {
		return err
	}
	return deleteZnode(ctx, t, dir)
}

// removeInstance briefly registers a dead instance as draining and then deletes it. Members and
// watchers then treat its removal as intentional and stop using it.
//
// This removal marker is persistent, because an ephemeral znode would count as a survivor, and end
// the last resort of the other lost instances. An interrupted call can therefore leave it behind.
// The next removal or registration of the ID deletes it.
func removeInstance(ctx context.Context, t tiers.Tier, dir, id string, dead bool) error {
	path := dir + "/" + id
	if err := deleteRemovalMarker(ctx, t, path); !errors.Is(err, tiers.ErrNoNode) || !dead {
		return err
	}
	if err := servicedir.Create(ctx, t, dir); err != nil {
		return err
	}
	data, err := encode(&Instance{ID: id, State: Draining, Why: removalReason}, "", time.Time{})
	if err != nil {
		return err
	}
	// A cancellation between the next two writes would leave the marker behind.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	_, err = tiers.Do(ctx, t, tiers.Txn{Ops: []tiers.Op{steps.Create(path, data, tiers.Persistent)}})
	if errors.Is(err, tiers.ErrNodeExists) {
		return errRegistered
	} else if err != nil {
		return err
	}
	_ = retry.Sleep(ctx, finalStateDelay)
	return deleteRemovalMarker(ctx, t, path)
}

const removalReason = "removed by an operator"

var errRegistered = fmt.Errorf("%w: the instance is still registered; stop or drain it",
	tiers.ErrNotEmpty)

// deleteRemovalMarker deletes the marker of removeInstance. It returns errRegistered if path is
// another znode.
func deleteRemovalMarker(ctx context.Context, t tiers.Tier, path string) error {
	v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantData, Fresh: true})
	if err != nil {
		return err
	}
	// Unlike decode, parseForms keeps the reason if the ID resembles an unusable address.
	if v.Stat.EphemeralOwner != 0 || parseForms(v.Data).record.Why != removalReason {
		return errRegistered
	}
	return deleteZnode(ctx, t, path)
}

func deleteZnode(ctx context.Context, t tiers.Tier, path string) error {
	_, err := tiers.Do(ctx, t, tiers.Txn{Ops: []tiers.Op{{
		Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion,
	}}})
	return err
}
