package config

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"gopkg.in/yaml.v3"
)

const (
	// maxSecrets bounds a list of secrets or token values. Verification tries each of them.
	maxSecrets         = 8
	maxSecretFileBytes = 64 << 10
	// minSecretLength is in characters. Anybody who has a recorded handshake or a causal context can test guesses of
	// the secret that has signed it. The other secrets may be shorter, so that a cluster can rotate away from one.
	minSecretLength = 32
)

// ErrShortSecret is wrapped by an error of [Cluster.ReadSecrets].
var ErrShortSecret = fmt.Errorf("the first secret has fewer than %d characters, so it could be guessed", minSecretLength)

// Values returns Token followed by OtherTokens.
func (t Token) Values() []string { return append([]string{t.Token}, t.OtherTokens...) }

// HasSecret reports whether the cluster has a secret, directly or in a file.
func (c *Cluster) HasSecret() bool { return c.Secret != "" || c.SecretFile != "" }

// ReadSecrets returns a shallow copy of c with the current contents of its secret, token and key files.
// Load and Parse do not read these files, so tools can use a cluster file without access to them.
// It rejects a short secret, wherever that is written.
func (c *Cluster) ReadSecrets() (*Cluster, error) {
	out := *c
	var err error
	if c.SecretFile != "" {
		if out.Secret, out.OtherSecrets, err = readSecretFile(c.SecretFile, checkSecret); err != nil {
			return nil, fmt.Errorf("secret_file: %w", err)
		}
	}
	if out.HasSecret() && utf8.RuneCountInString(out.Secret) < minSecretLength {
		return nil, fmt.Errorf(`%s: %w; "openssl rand -hex 32" prints a good one. In a running cluster, `+
			`first give every node the new secret as its second one, and then swap the two`, cmp.Or(c.SecretFile, "secret"), ErrShortSecret)
	}
	out.Tokens = slices.Clone(c.Tokens)
	owners := map[string]string{}
	for i := range out.Tokens {
		t := &out.Tokens[i]
		if t.File != "" {
			if t.Token, t.OtherTokens, err = readSecretFile(t.File, checkToken); err != nil {
				return nil, fmt.Errorf("token %s: token_file: %w", t.Name, err)
			}
		}
		for _, value := range t.Values() {
			if owner, ok := owners[value]; ok && owner != t.Name {
				return nil, fmt.Errorf("tokens %s and %s have the same value", owner, t.Name)
			}
			owners[value] = t.Name
		}
	}
	out.Issuers = slices.Clone(c.Issuers)
	for i, issuer := range c.Issuers {
		out.Issuers[i].Keys, err = issuer.ReadKeys()
		if err != nil {
			return nil, err
		}
	}
	return &out, nil
}

// ReadToken returns the first value of a token file, which is the one that clients send.
func ReadToken(path string) (string, error) {
	token, _, err := readSecretFile(path, checkToken)
	return token, err
}

// readSecretFile reads one value per line, ignoring blank lines and surrounding white space.
func readSecretFile(path string, check func(string) string) (first string, others []string, err error) {
	f, err := os.Open(path)
	if err != nil {
		return "", nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxSecretFileBytes+1))
	switch {
	case err != nil:
		return "", nil, err
	case len(data) > maxSecretFileBytes:
		return "", nil, fmt.Errorf("%s is larger than %d bytes", path, maxSecretFileBytes)
	case !utf8.Valid(data) || slices.Contains(data, 0):
		return "", nil, fmt.Errorf("%s is not UTF-8 text", path)
	}
	var values []string
	for i, line := range strings.Split(string(data), "\n") {
		if line = strings.TrimSpace(strings.TrimPrefix(line, "\ufeff")); line == "" {
			continue
		}
		wrong := check(line)
		switch {
		case line[0] == '#':
			// Accepting a comment would make it a guessable secret, and skipping it could drop a real one.
			wrong = `a line must not begin with "#": comments are not supported`
		case len(values) > 0 && len(values[0]) >= base64LineBytes && len(line) < minAfterLongLineBytes:
			wrong = "this looks like the rest of a wrapped value: each value must be on one line"
		}
		if wrong != "" {
			return "", nil, fmt.Errorf("%s:%d: %s", path, i+1, wrong)
		}
		values = append(values, line)
	}
	if len(values) == 0 || len(values) > maxSecrets {
		return "", nil, fmt.Errorf("%s has %d values, expected 1 to %d, one per line", path, len(values), maxSecrets)
	}
	return values[0], values[1:], nil
}

// Base64 tools wrap their output at 64 or 76 columns. A very short last line must not become a
// valid secret of its own.
const (
	base64LineBytes       = 64
	minAfterLongLineBytes = 9
)

// secrets reads key, which is a string or a list of strings, or its alternative key_file.
func (f *fields) secrets(key string, check func(string) string) (first string, others []string, file string) {
	file = f.d.absolute(f.file(key + "_file"))
	n := f.value[key]
	if n != nil && file != "" {
		f.fail(key+"_file", "remove one of them", "%s and %[1]s_file are both given", key)
	}
	if n == nil || n.Kind != yaml.SequenceNode {
		return f.text(key, "", check), nil, file
	}
	if len(n.Content) == 0 || len(n.Content) > maxSecrets {
		f.fail(key, "", "the list has %d values, expected 1 to %d", len(n.Content), maxSecrets)
		return "", nil, file
	}
	values := f.texts(key, check)
	return values[0], values[1:], file
}
