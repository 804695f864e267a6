package kerberos_test

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/strata-coord/strata/zkcompat"
	"github.com/strata-coord/strata/zkcompat/kerberos"
)

func ExampleConfig_Load() {
	// Clients such as hbase/host1@EXAMPLE.COM get the ACL identity sasl:hbase.
	acceptor, err := kerberos.Config{
		Keytab: "zookeeper.keytab", RemoveHost: true, RemoveRealm: true,
	}.Load(nil)
	if errors.Is(err, fs.ErrNotExist) {
		fmt.Println("export the keytab first")
		return
	} else if err != nil {
		fmt.Println(err)
		return
	}
	cfg := zkcompat.Config{SASL: &zkcompat.SASL{GSSAPI: acceptor}, EnforceAuth: []string{"sasl"}}
	fmt.Println("required:", cfg.EnforceAuth)
	// Output: export the keytab first
}
