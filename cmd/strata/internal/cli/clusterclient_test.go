package cli

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/strata-coord/strata/agent"
)

func TestRefusedOldMemberIsNotReportedAsSilent(t *testing.T) {
	config := &agent.Config{Members: []string{"127.0.0.1:7400"}}
	err := explainConnectError(t.Context(), errors.Join(context.DeadlineExceeded, agent.ErrOldRelease),
		config)
	if !errors.Is(err, agent.ErrOldRelease) || !strings.HasPrefix(err.Error(), "connect to ") {
		t.Errorf("error = %v, want only the address and ErrOldRelease", err)
	}
}
