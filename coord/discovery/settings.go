package discovery

import (
	"net/url"

	"github.com/strata-coord/strata/tiers"
)

// settingsRoot is the parent of the znodes that hold the settings of services.
const settingsRoot = tiers.OwnPath + "/services"

// settingsPath returns the znode that holds the settings of the service at dir.
func settingsPath(dir string) string { return settingsRoot + "/" + url.PathEscape(dir) }

// settings are an operator's decisions about a service. They outlive its instances. The zero value
// is the default, and a value is never modified once it is shared.
type settings struct {
	failClosed bool
}

// parseSettings decodes the data of a settings znode.
func parseSettings([]byte) *settings { return new(settings) }

// apply returns i as callers see it: i itself, or a draining copy if an operator has drained it.
func (s *settings) apply(i *Instance) *Instance { return i }
