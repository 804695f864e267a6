package strong_test

import (
	"errors"
	"fmt"
	"strings"

	"github.com/strata-coord/strata/tiers/strong"
)

// ReadBackup verifies a backup without a running cluster. Here it rejects a file of another kind.
func ExampleReadBackup() {
	info, err := strong.ReadBackup(strings.NewReader("these bytes are not a backup"))
	switch {
	case errors.Is(err, strong.ErrBackup):
		fmt.Println(err)
	case err != nil:
		fmt.Println("cannot read the file:", err)
	default:
		fmt.Printf("backup of %s with %d znodes\n", info.Cluster, info.Tree.Znodes)
	}
	// Output: not a valid Strata backup: file does not start with the backup signature
}
