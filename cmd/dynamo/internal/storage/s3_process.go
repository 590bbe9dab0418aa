package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"
	"unicode"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// processProvider runs the credential_process of a profile. The provider of minio-go does not understand
// quotes, and needs a command with arguments.
type processProvider struct {
	credentials.Expiry
	command string
}

// Retrieve implements credentials.Provider.
func (p *processProvider) Retrieve() (credentials.Value, error) {
	return p.RetrieveWithCredContext(nil)
}

// RetrieveWithCredContext implements credentials.Provider.
func (p *processProvider) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	ctx := context.Background()
	if cc != nil && cc.Context != nil {
		ctx = cc.Context
	}
	v, err := runCredentialProcess(ctx, p.command)
	if err != nil {
		return v, fmt.Errorf("credential_process: %w", err)
	}
	p.SetExpiration(v.Expiration, credentials.DefaultExpiryWindow)
	return v, nil
}

func runCredentialProcess(ctx context.Context, command string) (credentials.Value, error) {
	args, err := splitCommand(command)
	if err != nil {
		return credentials.Value{}, err
	}
	out, err := exec.CommandContext(ctx, args[0], args[1:]...).Output() //nolint:gosec // the user's own profile names the command
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return credentials.Value{}, fmt.Errorf("%w: %.300q", err, strings.TrimSpace(string(exit.Stderr)))
	}
	if err != nil {
		return credentials.Value{}, err
	}
	var result struct {
		AccessKeyID, SecretAccessKey, SessionToken string
		Expiration                                 time.Time
	}
	if json.Unmarshal(out, &result) != nil || result.AccessKeyID == "" || result.SecretAccessKey == "" {
		return credentials.Value{}, errors.New("its output is not JSON with AccessKeyId and SecretAccessKey")
	}
	return credentials.Value{
		AccessKeyID:     result.AccessKeyID,
		SecretAccessKey: result.SecretAccessKey,
		SessionToken:    result.SessionToken,
		Expiration:      result.Expiration,
		SignerType:      credentials.SignatureV4,
	}, nil
}

// splitCommand splits a command into words as a POSIX shell does, but expands nothing. It does not run a
// shell, because a container image may have none.
func splitCommand(command string) (words []string, _ error) {
	var word strings.Builder
	var quote rune
	inWord, escaped := false, false
	for _, c := range command + " " {
		switch {
		case escaped:
			if quote == '"' && c != '"' && c != '\\' {
				word.WriteByte('\\')
			}
			word.WriteRune(c)
			escaped = false
		case c == '\\' && quote != '\'':
			inWord, escaped = true, true
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			inWord, quote = true, c
		case quote != 0 || !unicode.IsSpace(c):
			word.WriteRune(c)
			inWord = true
		case inWord:
			words = append(words, word.String())
			word.Reset()
			inWord = false
		}
	}
	if inWord || len(words) == 0 {
		return nil, errors.New("the command is empty, or ends inside quotes or with a backslash")
	}
	return words, nil
}
