package settings

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/text/lazyre"
	"github.com/strata-coord/strata/internal/text/textfile"
)

// maxJavaFile is the maximum size of a JAAS file, krb5.conf or password file in bytes.
const maxJavaFile = 1 << 20

// loginModule is one entry in a section of a JAAS file.
type loginModule struct {
	class   string
	options map[string]string
}

// applyJAAS fills in the Kerberos settings that have no value from the JAAS file.
func (s *kerberosSettings) applyJAAS(hasUsers bool) error {
	text, err := readJavaText(s.jaasFile)
	if err != nil {
		return err
	}
	modules, err := parseJAAS(text, s.jaasSection)
	if err != nil {
		return fmt.Errorf("%s: %w", s.jaasFile, err)
	}
	for _, m := range modules {
		switch {
		case strings.HasSuffix(m.class, ".Krb5LoginModule"):
			err = s.applyKrb5Module(m.options)
		case !strings.HasSuffix(m.class, ".DigestLoginModule"):
			err = fmt.Errorf("login module %q is not supported: replace --jaas-config with --kerberos-keytab or --sasl-users", m.class)
		case !hasUsers:
			err = errors.New("the DigestLoginModule's users are not read from this file: write each user_NAME=\"PASSWORD\" option as a line NAME: \"PASSWORD\" in a new file, and pass that file as --sasl-users")
		}
		if err != nil {
			return fmt.Errorf("%s: section %s: %w", s.jaasFile, s.jaasSection, err)
		}
	}
	return nil
}

func (s *kerberosSettings) applyKrb5Module(options map[string]string) (err error) {
	c := &s.config
	c.Keytab = cmp.Or(c.Keytab, strings.TrimPrefix(options["keyTab"], "file:"))
	if c.Principal == "" && options["principal"] != "*" {
		c.Principal = options["principal"]
	}
	switch {
	case c.Keytab == "":
		return errors.New("the Krb5LoginModule has no keyTab option, and a ticket cache or password cannot be used: set --kerberos-keytab")
	case strings.Contains(c.Keytab, "${"):
		return fmt.Errorf("keyTab %q refers to a Java property: set --kerberos-keytab", c.Keytab)
	case strings.Contains(c.Principal, "${"):
		return fmt.Errorf("principal %q refers to a Java property: set --kerberos-principal",
			c.Principal)
	case c.Realm == "":
		c.Realm, err = systemRealm()
	}
	return err
}

// jaasToken matches white space, a comment, a quoted string, a word or any other character.
var jaasToken = lazyre.New(
	`(?s)\s+|//[^\n]*|/\*.*?\*/|"(?:[^"\\\n]|\\.)*"|'[^'\n]*'|[^\s{};="']+|.`)

// parseJAAS returns the login modules in one section of a JAAS file. Its errors never quote an
// option, which may be a password.
func parseJAAS(text, section string) ([]loginModule, error) {
	tokens := slices.DeleteFunc(jaasToken().FindAllString(text, -1), func(t string) bool {
		return strings.TrimSpace(t) == "" || strings.HasPrefix(t, "//") ||
			strings.HasPrefix(t, "/*")
	})
	var sections []string
	for len(tokens) > 0 {
		name, end := unquoteJAAS(tokens[0]), slices.Index(tokens, "}")
		if end < 2 || tokens[1] != "{" || end+1 == len(tokens) || tokens[end+1] != ";" {
			return nil, fmt.Errorf("invalid syntax in section number %d: want NAME { ... };",
				len(sections)+1)
		}
		if name == section {
			modules, ok := parseLoginModules(tokens[2:end])
			if !ok {
				return nil, fmt.Errorf("invalid syntax in section %s: want entries of the form CLASS FLAG OPTION=\"VALUE\" ...;", section)
			}
			return modules, nil
		}
		sections, tokens = append(sections, name), tokens[end+2:]
	}
	return nil, fmt.Errorf("there is no section %q: set --jaas-section to one of %q", section,
		sections)
}

// parseLoginModules parses the tokens between the braces of a section.
func parseLoginModules(tokens []string) (modules []loginModule, ok bool) {
	for len(tokens) > 0 {
		end := slices.Index(tokens, ";")
		if end < 2 || (end-2)%3 != 0 {
			return nil, false
		}
		m := loginModule{class: tokens[0], options: make(map[string]string)}
		for option := range slices.Chunk(tokens[2:end], 3) {
			if option[1] != "=" {
				return nil, false
			}
			m.options[unquoteJAAS(option[0])] = unquoteJAAS(option[2])
		}
		modules, tokens = append(modules, m), tokens[end+1:]
	}
	return modules, len(modules) > 0
}

func unquoteJAAS(token string) string {
	if len(token) < 2 || token[0] != '"' && token[0] != '\'' {
		return token
	}
	return strings.NewReplacer(`\\`, `\`, `\"`, `"`).Replace(token[1 : len(token)-1])
}

var defaultRealmLine = lazyre.New(`(?m)^[ \t]*default_realm[ \t]*=[ \t]*"?([^\s"]+)`)

// systemRealm returns default_realm from krb5.conf, or "" if it is not set. It does not follow
// include directives.
func systemRealm() (string, error) {
	for _, path := range filepath.SplitList(cmp.Or(os.Getenv("KRB5_CONFIG"), "/etc/krb5.conf")) {
		text, err := readJavaText(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", fmt.Errorf("find the default realm: %w: set --kerberos-realm", err)
		}
		if m := defaultRealmLine().FindStringSubmatch(text); m != nil {
			return m[1], nil
		}
	}
	return "", nil
}

// readJavaText reads a JAAS file, krb5.conf or password file.
func readJavaText(path string) (string, error) {
	raw, err := readLimited(path, maxJavaFile)
	if err != nil {
		return "", err
	}
	text, err := textfile.Normalize([]byte(raw))
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return string(text), nil
}

// readLimited reads a file of at most limit bytes.
func readLimited(path string, limit int) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	if len(b) > limit {
		return "", fmt.Errorf("%s is larger than %d bytes", path, limit)
	}
	return string(b), err
}
