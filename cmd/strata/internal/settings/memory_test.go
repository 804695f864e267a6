package settings

import (
	"testing"

	"github.com/spf13/pflag"
)

func TestMemoryLimitShrinksDefaultBufferSizesButNotExplicitOnes(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "160MiB")
	for _, x := range []struct {
		args                   []string
		limit, clients, mirror int64 // in MiB
	}{
		{nil, 160, 20, 40},
		{[]string{"--memory-limit=off"}, 0, 256, 64},
		{[]string{"--memory-limit=1GiB"}, 1024, 128, 64},
		{[]string{"--client-memory=99MiB", "--mirror-bytes=64MiB"}, 160, 99, 64},
	} {
		var s Agent
		flags := pflag.NewFlagSet("agent", pflag.ContinueOnError)
		s.Register(flags)
		if err := flags.Parse(x.args); err != nil {
			t.Fatal(err)
		}
		if err := s.Read(flags); err != nil {
			t.Fatal(err)
		}
		got := [...]int64{s.MemoryLimit() >> 20, s.listeners.ZK.ClientMemory >> 20, s.mirrorBytes >> 20}
		if want := [...]int64{x.limit, x.clients, x.mirror}; got != want {
			t.Errorf("%q: limit, client memory and cache = %v MiB, want %v", x.args, got, want)
		}
	}
	for _, text := range []string{"", "-1", "512", "many"} {
		if err := new(memoryLimit).Set(text); err == nil {
			t.Errorf("--memory-limit=%q was accepted", text)
		}
	}
}
