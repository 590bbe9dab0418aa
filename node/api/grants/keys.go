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
	"slices"

	"github.com/go-jose/go-jose/v4"
)

const (
	minRSABits = 2048
	// maxRSABits and maxKeys bound the work that one token can cause.
	maxRSABits = 8192
	maxKeys    = 64
)

// key verifies signatures. Its algorithms follow from its type, so a token cannot choose to have a public
// key used as an HMAC secret.
type key struct {
	// id is the kid, or empty.
	id         string
	algorithms []jose.SignatureAlgorithm
	material   any
}

func rsaAlgorithms() []jose.SignatureAlgorithm {
	return []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512}
}

func algorithms() []jose.SignatureAlgorithm {
	return append(rsaAlgorithms(), jose.ES256, jose.ES384, jose.ES512, jose.EdDSA, jose.HS256)
}

func sharedKeys(secrets []string) []key {
	keys := make([]key, len(secrets))
	for i, s := range secrets {
		keys[i] = key{algorithms: []jose.SignatureAlgorithm{jose.HS256}, material: []byte(s)}
	}
	return keys
}

// verifySignature reports whether one of the keys has signed a token.
func verifySignature(signed *jose.JSONWebSignature, keys []key) bool {
	header := signed.Signatures[0].Header
	for _, k := range keys {
		hasOtherID := k.id != "" && header.KeyID != "" && k.id != header.KeyID
		if hasOtherID || !slices.Contains(k.algorithms, jose.SignatureAlgorithm(header.Algorithm)) {
			continue
		}
		if _, err := signed.Verify(k.material); err == nil {
			return true
		}
	}
	return false
}

// parseKeySet returns the usable keys of a JSON Web Key Set, which may be none: that is how an issuer withdraws
// its last key. It skips the others, because providers also list keys for encryption. skipped describes the
// first of those.
func parseKeySet(document []byte) (keys []key, skipped string, err error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal(document, &set); err != nil {
		return nil, "", fmt.Errorf("not a JSON Web Key Set: %w", err)
	}
	if set.Keys == nil {
		return nil, "", errors.New(`not a JSON Web Key Set: the array "keys" is missing`)
	}
	for i, raw := range set.Keys {
		k, err := parsePublicKey(raw)
		if err != nil {
			skipped = cmp.Or(skipped, fmt.Sprintf("keys[%d]: %v", i, err))
			continue
		}
		keys = append(keys, k)
	}
	if len(keys) > maxKeys {
		return nil, "", fmt.Errorf("the key set has %d keys; the limit is %d", len(keys), maxKeys)
	}
	return keys, skipped, nil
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
		k.algorithms = rsaAlgorithms()
	case *ecdsa.PublicKey:
		byCurve := map[elliptic.Curve]jose.SignatureAlgorithm{elliptic.P256(): jose.ES256, elliptic.P384(): jose.ES384, elliptic.P521(): jose.ES512}
		k.algorithms = []jose.SignatureAlgorithm{byCurve[public.Curve]} // the decoder accepts no other curve
	case ed25519.PublicKey:
		k.algorithms = []jose.SignatureAlgorithm{jose.EdDSA}
	default:
		return key{}, errors.New("it is not a public RSA, ECDSA or Ed25519 key")
	}
	if declared := jose.SignatureAlgorithm(jwk.Algorithm); declared != "" {
		if !slices.Contains(k.algorithms, declared) {
			return key{}, fmt.Errorf("its algorithm is %.16q", declared)
		}
		k.algorithms = []jose.SignatureAlgorithm{declared}
	}
	return k, nil
}
