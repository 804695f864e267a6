package settings

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"

	"github.com/strata-coord/strata/internal/auth/authfile"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/sys/reload"
)

// agentTokens maps token hashes to agent names. Hashing keeps lookup times from leaking tokens.
type agentTokens map[[sha256.Size]byte]string

// agentToken is one of an agent's tokens.
type agentToken struct{ name, token string }

// parseAgentTokens parses an entry NAME: TOKEN, or NAME: [TOKEN, ...].
func parseAgentTokens(name string, value *document.Node) (parsed []agentToken, err error) {
	if certs.CheckName(name) != nil { // its error quotes the name
		return nil, errors.New(`invalid agent name: want a name that "strata ca --agent" accepts, of letters, digits and -_.@`)
	}
	tokens, err := authfile.Tokens(value)
	if err != nil {
		return nil, err
	}
	for _, token := range tokens {
		parsed = append(parsed, agentToken{name, token})
	}
	return parsed, nil
}

func indexAgentTokens(all []agentToken) agentTokens {
	tokens := make(agentTokens, len(all))
	for _, t := range all {
		tokens[sha256.Sum256([]byte(t.token))] = t.name
	}
	return tokens
}

// AgentTokenFile is a file of agent tokens that is reloaded when it changes.
type AgentTokenFile struct{ *reload.Value[agentTokens] }

// FollowAgentTokens loads a file of agent tokens. It returns nil if path is empty.
func FollowAgentTokens(path string, log *slog.Logger) (*AgentTokenFile, error) {
	if path == "" {
		return nil, nil
	}
	v, err := authfile.Follow(path, authfile.Format[agentToken]{
		Example: "NAME: TOKEN", Parse: parseAgentTokens,
		Claims: func(t agentToken) []authfile.Claim {
			return []authfile.Claim{{Conflict: "the same token", Key: t.token, Value: t.name}}
		},
	}, indexAgentTokens, log)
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
