package settings

import (
	"bytes"
	"crypto/tls"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Java's keytool wrote the stores in testdata, with the password "secret". Each key store has the
// CA as a trusted entry, followed by a key with a certificate from that CA.
func TestJavaStoresAreRead(t *testing.T) {
	for _, format := range []string{"jks", "p12"} {
		keys, trust := "testdata/keys."+format, "testdata/trust."+format
		zooCfg := "secureClientPort=2281\nssl.keyStore.location=" + keys +
			"\nssl.trustStore.location=" + trust + "\nssl.keyStore.password=secret\n"
		s, _, err := parse(t, zooCfg+"ssl.trustStore.passwordPath="+tempFile(t, "\ufeffsecret\r\n"))
		if err == nil {
			err = s.CheckFiles()
		}
		if err != nil {
			t.Fatalf("%s: %v", format, err)
		}
		text, _ := s.stores.ReadKeyStore(keys)
		if pair, err := tls.X509KeyPair(text, text); err != nil || len(pair.Certificate) != 2 ||
			pair.Leaf.Subject.CommonName != "server" {
			t.Errorf("%s: %d certificates, error %v; want the server's and the CA's",
				keys, len(pair.Certificate), err)
		}
		if text, _ = s.stores.ReadTrustStore(trust); bytes.Count(text, []byte("BEGIN CERT")) != 1 {
			t.Errorf("%s = %s, want one certificate", trust, text)
		}

		s, _, _ = parse(t, zooCfg+"ssl.trustStore.password=hunter2")
		if err := s.CheckFiles(); err == nil || strings.Contains(err.Error(), "hunter2") ||
			!strings.Contains(err.Error(), "--tls-ca-password-file") {
			t.Errorf("%s with a wrong password = %v, want the password flag and no password",
				trust, err)
		}
	}
}

func TestListAppendedToTrustStoreIsRefused(t *testing.T) {
	stores := keyStores{trust: storePassword{text: "secret"}}
	for _, format := range []string{"jks", "p12"} {
		store, err := os.ReadFile("testdata/trust." + format)
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(t.TempDir(), "store")
		if err := os.WriteFile(path, append(store, "0\x81\x01\x00"...), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := stores.ReadTrustStore(path); err == nil {
			t.Errorf("%s: ReadTrustStore = nil, want an error for the appended DER", format)
		}
	}
}
