package settings

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/spf13/pflag"
	"software.sslmate.com/src/go-pkcs12"
)

// maxKeyStore is the maximum size of a key store, trust store or PEM file in bytes.
const maxKeyStore = 64 << 20

const jksMagic = "\xfe\xed\xfe\xed"

// keyStores implements zkcompat.PEMReader for PEM, PKCS12 and JKS files.
type keyStores struct{ keys, trust storePassword }

// storePassword is the password of a store. The file takes precedence, as in ZooKeeper.
type storePassword struct{ file, text string }

// isInline reports whether the password comes from the text of a zoo.cfg.
func (p storePassword) isInline() bool { return p.file == "" && p.text != "" }

func (s *keyStores) register(f *pflag.FlagSet) {
	f.StringVar(&s.keys.file, "tls-key-password-file", "",
		"`FILE` containing the password of a PKCS12 or JKS --tls-cert and --tls-key (ssl.keyStore.passwordPath)")
	f.StringVar(&s.trust.file, "tls-ca-password-file", "",
		"`FILE` containing the password of a PKCS12 or JKS --tls-ca (ssl.trustStore.passwordPath)")
}

func (s keyStores) ReadKeyStore(path string) ([]byte, error) {
	return readStore(path, s.keys, "--tls-key-password-file", jksKey, pkcs12Key)
}

func (s keyStores) ReadTrustStore(path string) ([]byte, error) {
	return readStore(path, s.trust, "--tls-ca-password-file", jksTrusted, pkcs12Trusted)
}

// storeDecoder converts a store to PEM.
type storeDecoder func(store []byte, password string) ([]byte, error)

// readStore reads a file as PEM. It detects the format from the content.
func readStore(path string, p storePassword, flag string, jks, p12 storeDecoder) ([]byte, error) {
	text, err := readLimited(path, maxKeyStore)
	if err != nil {
		return nil, err
	}
	decode := jks
	if !strings.HasPrefix(text, jksMagic) {
		// A PKCS12 store is an ASN.1 sequence, whose tag is the character 0.
		if !strings.HasPrefix(text, "0") || strings.Contains(text, "-----BEGIN") {
			return []byte(text), nil
		}
		decode = p12
	}
	if p.file != "" {
		if p.text, err = readJavaText(p.file); err != nil {
			return nil, fmt.Errorf("%s: %w", flag, err)
		}
		p.text = strings.TrimSuffix(p.text, "\n")
	}
	converted, err := decode([]byte(text), p.text)
	if err != nil {
		return nil, fmt.Errorf("read the store %s: %w: check its password (%s), or convert it to PEM",
			path, err, flag)
	}
	return converted, nil
}

func appendPEM(b []byte, kind string, der []byte) []byte {
	return append(b, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})...)
}

func loadJKS(store []byte, password string) (keystore.KeyStore, error) {
	ks := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	r := bytes.NewReader(store)
	err := ks.Load(r, []byte(password))
	if rest := store[len(store)-r.Len():]; err == nil && len(bytes.TrimSpace(rest)) > 0 {
		err = errors.New("the data after the store, such as a revocation list, would have no effect")
	}
	return ks, err
}

func jksKey(store []byte, password string) ([]byte, error) {
	ks, err := loadJKS(store, password)
	if err != nil {
		return nil, err
	}
	aliases := slices.DeleteFunc(ks.Aliases(), func(a string) bool { return !ks.IsPrivateKeyEntry(a) })
	if len(aliases) != 1 {
		return nil, fmt.Errorf("found %d private keys, want one", len(aliases))
	}
	entry, err := ks.GetPrivateKeyEntry(aliases[0], []byte(password))
	if err != nil {
		return nil, err
	}
	out := appendPEM(nil, "PRIVATE KEY", entry.PrivateKey)
	for _, c := range entry.CertificateChain {
		out = appendPEM(out, "CERTIFICATE", c.Content)
	}
	return out, nil
}

// jksTrusted returns the certificates that Java trusts: the trusted entries, and the first
// certificate of each key.
func jksTrusted(store []byte, password string) (out []byte, err error) {
	ks, err := loadJKS(store, password)
	if err != nil {
		return nil, err
	}
	for _, alias := range ks.Aliases() {
		if entry, err := ks.GetTrustedCertificateEntry(alias); err == nil {
			out = appendPEM(out, "CERTIFICATE", entry.Certificate.Content)
		} else if chain, err := ks.GetPrivateKeyEntryCertificateChain(alias); err == nil && len(chain) > 0 {
			out = appendPEM(out, "CERTIFICATE", chain[0].Content)
		}
	}
	return out, nil
}

// decodePKCS12 returns the key of a store, its certificate, and all other certificates.
func decodePKCS12(
	store []byte, password string,
) (key []byte, leaf *x509.Certificate, others []*x509.Certificate, err error) {
	private, first, rest, err := pkcs12.DecodeChain(store, password)
	if err != nil {
		return nil, nil, nil, err
	}
	// The key's certificate need not be the first, because the store may also have trusted entries.
	all := append([]*x509.Certificate{first}, rest...)
	i := slices.IndexFunc(all, func(c *x509.Certificate) bool {
		signer, isSigner := private.(crypto.Signer)
		public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return isSigner && ok && public.Equal(signer.Public())
	})
	if i < 0 {
		return nil, nil, nil, errors.New("no certificate matches the private key")
	}
	leaf = all[i]
	key, err = x509.MarshalPKCS8PrivateKey(private)
	return key, leaf, slices.DeleteFunc(all, leaf.Equal), err
}

func pkcs12Key(store []byte, password string) ([]byte, error) {
	key, c, others, err := decodePKCS12(store, password)
	if err != nil {
		return nil, err
	}
	out := appendPEM(nil, "PRIVATE KEY", key)
	for {
		out = appendPEM(out, "CERTIFICATE", c.Raw)
		i := slices.IndexFunc(others,
			func(issuer *x509.Certificate) bool { return bytes.Equal(issuer.RawSubject, c.RawIssuer) })
		if i < 0 {
			return out, nil
		}
		c = others[i]
		others = slices.DeleteFunc(others, c.Equal)
	}
}

func pkcs12Trusted(store []byte, password string) (out []byte, err error) {
	trusted, err := pkcs12.DecodeTrustStore(store, password)
	if err != nil {
		_, leaf, others, keyErr := decodePKCS12(store, password)
		switch {
		case keyErr != nil:
			return nil, err
		case len(others) > 0: // trusting them all could admit clients that Java rejects
			return nil, errors.New("the trusted certificates cannot be distinguished from the chain of the store's private key")
		}
		trusted = []*x509.Certificate{leaf}
	}
	for _, c := range trusted {
		out = appendPEM(out, "CERTIFICATE", c.Raw)
	}
	return out, nil
}
