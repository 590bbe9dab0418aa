package grants

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/go-jose/go-jose/v4"
)

const (
	minRSABits = 2048
	// maxRSABits and maxKeys bound the work that one token can cause.
	maxRSABits = 8192
	maxKeys    = 64
)

// key verifies signatures of one algorithm. The algorithm follows from the key's type, so a token cannot
// choose to have a public key used as an HMAC secret.
type key struct {
	// id is the kid, or empty.
	id        string
	algorithm jose.SignatureAlgorithm
	material  any
}

func algorithms() []jose.SignatureAlgorithm {
	return []jose.SignatureAlgorithm{jose.HS256, jose.RS256, jose.ES256, jose.EdDSA}
}

func sharedKeys(secrets []string) []key {
	keys := make([]key, len(secrets))
	for i, s := range secrets {
		keys[i] = key{algorithm: jose.HS256, material: []byte(s)}
	}
	return keys
}

// verifySignature reports whether one of the keys has signed a token.
func verifySignature(signed *jose.JSONWebSignature, keys []key) bool {
	header := signed.Signatures[0].Header
	for _, k := range keys {
		hasOtherID := k.id != "" && header.KeyID != "" && k.id != header.KeyID
		if hasOtherID || header.Algorithm != string(k.algorithm) {
			continue
		}
		if _, err := signed.Verify(k.material); err == nil {
			return true
		}
	}
	return false
}

var errNoKeys = errors.New("the key set has no key for RS256, ES256 or EdDSA")

// parseKeySet returns the usable keys of a JSON Web Key Set. It skips the others, because providers also
// list keys for encryption and for other algorithms.
func parseKeySet(document []byte) ([]key, error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal(document, &set); err != nil {
		return nil, fmt.Errorf("not a JSON Web Key Set: %w", err)
	}
	var keys []key
	var firstErr error
	for i, raw := range set.Keys {
		k, err := parsePublicKey(raw)
		if err != nil {
			firstErr = cmp.Or(firstErr, fmt.Errorf("%w; keys[%d]: %w", errNoKeys, i, err))
			continue
		}
		keys = append(keys, k)
	}
	switch {
	case len(keys) == 0:
		return nil, cmp.Or(firstErr, errNoKeys)
	case len(keys) > maxKeys:
		return nil, fmt.Errorf("the key set has %d keys; the limit is %d", len(keys), maxKeys)
	}
	return keys, nil
}

func parsePublicKey(raw []byte) (key, error) {
	var jwk jose.JSONWebKey
	if err := jwk.UnmarshalJSON(raw); err != nil {
		return key{}, err
	}
	if jwk.Use != "" && jwk.Use != "sig" {
		return key{}, fmt.Errorf("its use is %.16q", jwk.Use)
	}
	// Public returns no key for a shared secret, which a published key set would have revealed.
	k := key{id: jwk.KeyID, material: jwk.Public().Key}
	switch public := k.material.(type) {
	case *rsa.PublicKey:
		if bits := public.N.BitLen(); bits < minRSABits || bits > maxRSABits {
			return key{}, fmt.Errorf("an RSA key must have %d to %d bits, not %d", minRSABits, maxRSABits, bits)
		}
		k.algorithm = jose.RS256
	case *ecdsa.PublicKey:
		if public.Curve != elliptic.P256() {
			return key{}, errors.New("its curve is not P-256")
		}
		k.algorithm = jose.ES256
	case ed25519.PublicKey:
		k.algorithm = jose.EdDSA
	default:
		return key{}, errors.New("it is not a public RSA, P-256 or Ed25519 key")
	}
	if jwk.Algorithm != "" && jwk.Algorithm != string(k.algorithm) {
		return key{}, fmt.Errorf("its algorithm is %.16q", jwk.Algorithm)
	}
	return k, nil
}
