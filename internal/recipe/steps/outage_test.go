package steps_test

import (
	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/recipe/steps"
)

// Package agent may not import package steps, so these assertions are in a test.
var (
	_ steps.ReadinessReporter = (*coord.Node)(nil)
	_ steps.ReadinessReporter = (*agent.Agent)(nil)
)
