package agentclient

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestMemberOfRelease0110IsRefusedUntilItIsUpgraded(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var upgraded atomic.Bool
		c := Open(Config{
			Members: []string{"member:7400"},
			Dial: func(context.Context, string) (net.Conn, error) {
				here, there := net.Pipe()
				go greet(t, protocol.NewLink(there, protocol.ServerBuffer), &protocol.Welcome{
					Member: "m1", Paced: true, WriteIDs: true, ExtendedOps: true, Pauses: true,
					Renews: true, Splits: upgraded.Load(),
				})
				return here, nil
			},
		})
		defer c.Close()
		synctest.Wait()
		if err := c.ReadyErr(); !errors.Is(err, ErrOldRelease) || !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("ReadyErr = %v, want ErrOldRelease and ErrUnavailable", err)
		}

		upgraded.Store(true)
		time.Sleep(maxBackoff)
		synctest.Wait()
		c.rpc.mu.Lock()
		defer c.rpc.mu.Unlock()
		if c.rpc.dialed == nil {
			t.Errorf("the client has not accepted the upgraded member; last error: %v", c.rpc.lastErr)
		}
	})
}
