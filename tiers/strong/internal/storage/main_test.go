package storage

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/ramdisk"
)

func TestMain(m *testing.M) {
	ramdisk.Use()
	m.Run()
}
