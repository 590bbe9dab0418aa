package client

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"
)

// minSigningKeyBytes is the size of the shortest key that a node accepts for HS256.
const minSigningKeyBytes = 32

// Grant gives access to one key, or to all keys with a prefix.
type Grant struct {
	Keyspace string
	// Key must be UTF-8. It may be empty only with Prefix, for the whole keyspace.
	Key string
	// Prefix extends the grant to all keys that start with Key.
	Prefix bool
	// Role is "read", "update" or "write".
	Role string
}

// Claims are the content of a token for one user.
type Claims struct {
	// Issuer is the name of an entry of issuers in the cluster file, or its issuer if it has one.
	Issuer string
	// Subject identifies the user.
	Subject string
	// Audience is needed only if the issuer has an audience.
	Audience string
	// TTL is the time until the token expires. A token cannot be revoked, so keep it short.
	TTL    time.Duration
	Grants []Grant
}

// SignToken returns a JSON Web Token with the claims, signed with HS256. key is the content of the
// issuer's key_file; if that has several keys, the first one signs.
func SignToken(key []byte, c Claims) (string, error) {
	key = bytes.TrimSpace(bytes.TrimPrefix(key, []byte("\ufeff")))
	key, _, _ = bytes.Cut(key, []byte("\n"))
	key = bytes.TrimSpace(key)
	if len(key) < minSigningKeyBytes {
		return "", fmt.Errorf("client: the signing key has %d bytes, and needs at least %d", len(key), minSigningKeyBytes)
	}
	payload, err := c.encode(time.Now())
	if err != nil {
		return "", fmt.Errorf("client: invalid claims: %w", err)
	}
	encode := base64.RawURLEncoding.EncodeToString
	signed := encode([]byte(`{"alg":"HS256","typ":"JWT"}`)) + "." + encode(payload)
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(signed))
	return signed + "." + encode(mac.Sum(nil)), nil
}

func (c Claims) encode(now time.Time) ([]byte, error) {
	if c.Issuer == "" || c.Subject == "" {
		return nil, errors.New("the issuer and the subject are required")
	}
	// JSON would replace invalid bytes, and so give two users the same name or the same keys.
	if !utf8.ValidString(c.Subject) {
		return nil, fmt.Errorf("the subject %q is not UTF-8", c.Subject)
	}
	if c.TTL <= 0 {
		return nil, fmt.Errorf("the TTL must be positive, not %s", c.TTL)
	}
	grants := make([]map[string]string, len(c.Grants))
	for i, g := range c.Grants {
		if err := g.check(); err != nil {
			return nil, fmt.Errorf("grant %d: %w", i+1, err)
		}
		field := "key"
		if g.Prefix {
			field = "prefix"
		}
		grants[i] = map[string]string{"keyspace": g.Keyspace, field: g.Key, "role": g.Role}
	}
	// exp is rounded up to a second, so that the token lasts at least for its TTL.
	expires := now.Add(c.TTL).Add(time.Second - 1)
	claims := map[string]any{"iss": c.Issuer, "sub": c.Subject, "iat": now.Unix(), "exp": expires.Unix(), "dynamo": grants}
	if c.Audience != "" {
		claims["aud"] = c.Audience
	}
	return json.Marshal(claims)
}

func (g Grant) check() error {
	switch {
	case g.Keyspace == "":
		return errors.New("the keyspace is required")
	case g.Key == "" && !g.Prefix:
		return errors.New("the key is empty")
	case !utf8.ValidString(g.Key):
		return fmt.Errorf("the key %q is not UTF-8", g.Key)
	case !slices.Contains([]string{"read", "update", "write"}, g.Role):
		return fmt.Errorf("the role must be read, update or write, not %q", g.Role)
	}
	return nil
}
