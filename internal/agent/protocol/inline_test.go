package protocol

import (
	"net"
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestSendInlineLeavesLaterMessagesToAnotherWriter(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		from, to := NewLink(here, ServerBuffer), NewLink(there, ClientBuffer)
		defer from.Wait()
		defer from.Fail(net.ErrClosed)
		returned := make(chan struct{})
		go func() {
			from.SendInline(Message{Kind: KindBatch, Number: 1})
			close(returned)
		}()
		synctest.Wait()
		from.Send(Message{Kind: KindResponse, Number: 2})

		for want := uint64(1); want <= 2; want++ {
			if f, err := to.Read(); err != nil || f.Number != want {
				t.Fatalf("Read() = frame %d, %v, want frame %d", f.Number, err, want)
			}
			synctest.Wait()
			select {
			case <-returned:
			default:
				t.Fatal("SendInline is still running after its message has been read")
			}
		}
	})
}
