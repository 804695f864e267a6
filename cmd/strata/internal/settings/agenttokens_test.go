package settings

import (
	"log/slog"
	"os"
	"strings"
	"testing"
)

func TestInvalidAgentTokensAreRejectedWithoutLeakingTokens(t *testing.T) {
	for text, want := range map[string]string{
		"web: short": "16 printable", "a b: token-of-16-letters": "line 1: invalid agent name",
		"web:token-of-16-letters: x": "invalid agent name", "token-of-16-letters:": "line 1",
		"token-of-16-letters: short":                        "16 printable",
		"web: token-of-16-letters\ndb: token-of-16-letters": "the same token",
		"web: {token: token-of-16-letters}":                 "want a token",
	} {
		_, err := FollowAgentTokens(tempFile(t, text), slog.New(slog.DiscardHandler))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "token-of") {
			t.Errorf("FollowAgentTokens(%q) = %v, want an error with %q and no token", text, err, want)
		}
	}
}

func TestReloadRotatesAndRemovesAgentTokensDespiteMistake(t *testing.T) {
	path := tempFile(t, "web: the-old-token-of-web\ndb: the-only-token-of-db\n")
	tokens, err := FollowAgentTokens(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}

	const edited = "web: [the-old-token-of-web, the-new-token-of-web]\nbatch: short\n"
	if err := os.WriteFile(path, []byte(edited), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := tokens.Reload(); err != nil {
		t.Errorf("Reload = %v, want nil", err)
	}
	for token, want := range map[string]string{
		"the-old-token-of-web": "web", "the-new-token-of-web": "web",
		"the-only-token-of-db": "", "short": "",
	} {
		if got, ok := tokens.AgentByToken(token); got != want || ok != (want != "") {
			t.Errorf("AgentByToken(%q) = %q, %v, want %q", token, got, ok, want)
		}
	}
}
