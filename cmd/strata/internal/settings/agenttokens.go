package settings

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"

	"github.com/strata-coord/strata/internal/auth/authfile"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/zkcompat/reload"
)

// agentTokens maps token hashes to agent names. Hashing keeps lookup times from leaking tokens.
type agentTokens map[[sha256.Size]byte]string

// ReadAgentTokens reads a possibly empty YAML file of NAME: TOKEN entries. Its errors never include
// a token. It also returns the tokens if the error is an authfile.Ignored.
func ReadAgentTokens(path string) (agentTokens, error) {
	if err := authfile.CheckPrivate(path); err != nil {
		return nil, err
	}
	users, err := authfile.ReadUsers(path)
	var ignored authfile.Ignored
	if !errors.As(err, &ignored) && err != nil && !errors.Is(err, authfile.ErrNoUsers) {
		return nil, err
	}
	tokens := make(agentTokens, len(users))
	for name, token := range users {
		if err := certs.CheckName(name); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		if err := authfile.CheckToken(token); err != nil {
			return nil, fmt.Errorf("%s: %s: %w", path, name, err)
		}
		hash := sha256.Sum256([]byte(token))
		if other, twice := tokens[hash]; twice {
			return nil, fmt.Errorf("%s: agents %s and %s have the same token", path, min(name, other),
				max(name, other))
		}
		tokens[hash] = name
	}
	return tokens, ignored.Err()
}

// AgentTokenFile is a file of agent tokens that is reloaded when it changes.
type AgentTokenFile struct{ *reload.Value[agentTokens] }

// FollowAgentTokens loads a file of agent tokens. It returns nil if path is empty.
func FollowAgentTokens(path string, log *slog.Logger) (*AgentTokenFile, error) {
	if path == "" {
		return nil, nil
	}
	v, err := reload.New([]string{path}, authfile.Loader(path, ReadAgentTokens, log), log)
	if err != nil {
		return nil, fmt.Errorf("--agent-tokens: %w", err)
	}
	return &AgentTokenFile{v}, nil
}

// AgentByToken implements coord.Config.AgentByToken.
func (f *AgentTokenFile) AgentByToken(token string) (name string, ok bool) {
	name, ok = f.Get()[sha256.Sum256([]byte(token))]
	return name, ok
}
