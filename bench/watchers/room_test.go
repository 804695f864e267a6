package watchers

import (
	"strings"
	"testing"
)

// Where there is room for fewer clients, there are fewer, and it is told why.
func TestRoom(t *testing.T) {
	for _, c := range []struct {
		room room
		want int
		why  string
	}{
		{room{memory: 24 << 30, files: 20_000}, full.clients, ""},
		{room{memory: 24 << 30, files: 4096}, 21_504, "4096 files"},
		{room{memory: 6 << 30, files: 20_000}, 35_491, "6144 MiB"},
		{room{memory: 1 << 30, files: 20_000}, 0, "1024 MiB"},
	} {
		n, why := c.room.clients(&full)
		if n != c.want || (why == "") != (c.why == "") || !strings.Contains(why, c.why) {
			t.Errorf("%+v: %d clients, %q", c.room, n, why)
		}
	}
	here, err := roomHere()
	if err != nil || here.memory < 1<<20 || here.files < 10 {
		t.Errorf("here: %+v, %v", here, err)
	}
}
