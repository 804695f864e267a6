package identity

import "testing"

func TestNormalizeSubjectChangesOnlyTypesAndSpacing(t *testing.T) {
	for text, want := range map[string]string{
		"cn=Web": "CN=Web", "cn = a b , o=c+ou=d": "CN=a b,O=c+OU=d", "web": "web", "": "",
		`cn=a\, o\=b\ `: `CN=a\, o\=b\ `, `cn="a, o=b"`: `cn="a, o=b"`, "1.2.3=#0c01": "1.2.3=#0c01",
	} {
		if got := NormalizeSubject(text); got != want {
			t.Errorf("NormalizeSubject(%q) = %q, want %q", text, got, want)
		}
	}
}

// Other schemes are case-sensitive, so a changed ID would name another user.
func TestNormalizeChangesOnlySubjects(t *testing.T) {
	if got, want := Normalize(Subject("cn=a")), Subject("CN=a"); got != want {
		t.Errorf("Normalize of a subject = %v, want %v", got, want)
	}
	if got, want := Normalize(Principal("cn=a")), Principal("cn=a"); got != want {
		t.Errorf("Normalize of a principal = %v, want %v", got, want)
	}
}
