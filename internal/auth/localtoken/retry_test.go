package localtoken

import (
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestFailedWriteIsRetriedWithoutCreatingTheDirectory(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "data")
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		check(os.WriteFile(dir, nil, 0o600))
		token, err := New(dir, netip.MustParseAddrPort("127.0.0.1:8080"))
		check(err)
		defer token.Remove()
		if token.Write() == nil {
			t.Fatal("Write below a file succeeded")
		}
		check(os.Remove(dir))
		<-time.After(5 * retryInterval / 2)
		check(os.Mkdir(dir, 0o700)) // fails if a retry has created it
		<-time.After(2 * retryInterval)
		if read, err := Read(token.File); err != nil || read.Value != token.Value {
			t.Errorf("Read() = %v, %v; want the token", read, err)
		}
	})
}
