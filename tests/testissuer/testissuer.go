// Package testissuer signs tokens for tests. It uses only the standard library, so that the tests do not
// share a mistake with the library that verifies tokens.
package testissuer

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"math/big"
	"time"
)

// Object is a JSON object, such as the claims of a token.
type Object = map[string]any

// Key is a signing key.
type Key struct {
	// Header is the header of the tokens that the key signs. Tests may change it.
	Header Object
	// Public is the JSON Web Key, or nil for a shared key.
	Public Object
	sign   func(message []byte) []byte
}

// Shared returns a key for HS256.
func Shared(secret string) Key {
	return Key{Header: Object{"alg": "HS256", "typ": "JWT"}, sign: func(message []byte) []byte {
		mac := hmac.New(sha256.New, []byte(secret))
		mac.Write(message)
		return mac.Sum(nil)
	}}
}

// RSA returns a new key for RS256.
func RSA(id string, bits int) Key { return RSAWith(id, bits, "RS256") }

// RSAWith returns a new key for an algorithm such as RS512 or PS256.
func RSAWith(id string, bits int, algorithm string) Key {
	private, hash := must(rsa.GenerateKey(rand.Reader, bits)), hashOf(algorithm)
	return Key{
		Header: Object{"alg": algorithm, "kid": id},
		Public: Object{"kty": "RSA", "kid": id, "n": encode(private.N.Bytes()), "e": encode(big.NewInt(int64(private.E)).Bytes())},
		sign: func(message []byte) []byte {
			if algorithm[0] == 'P' {
				return must(rsa.SignPSS(rand.Reader, private, hash, digest(hash, message), &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthEqualsHash}))
			}
			return must(rsa.SignPKCS1v15(nil, private, hash, digest(hash, message)))
		},
	}
}

// ECDSA returns a new key for ES256.
func ECDSA(id string) Key { return ECDSAWith(id, "ES256") }

// ECDSAWith returns a new key for ES256, ES384 or ES512.
func ECDSAWith(id, algorithm string) Key {
	curve := map[string]elliptic.Curve{"ES256": elliptic.P256(), "ES384": elliptic.P384(), "ES512": elliptic.P521()}[algorithm]
	private := must(ecdsa.GenerateKey(curve, rand.Reader))
	point := must(private.PublicKey.Bytes())[1:]
	size := len(point) / 2
	return Key{
		Header: Object{"alg": algorithm, "kid": id},
		Public: Object{"kty": "EC", "kid": id, "crv": curve.Params().Name, "x": encode(point[:size]), "y": encode(point[size:])},
		sign: func(message []byte) []byte {
			r, s, err := ecdsa.Sign(rand.Reader, private, digest(hashOf(algorithm), message))
			return append(must(r, err).FillBytes(make([]byte, size)), s.FillBytes(make([]byte, size))...)
		},
	}
}

func hashOf(algorithm string) crypto.Hash {
	return map[string]crypto.Hash{"256": crypto.SHA256, "384": crypto.SHA384, "512": crypto.SHA512}[algorithm[2:]]
}

func digest(hash crypto.Hash, message []byte) []byte {
	h := hash.New()
	h.Write(message)
	return h.Sum(nil)
}

// Ed25519 returns a new key for EdDSA.
func Ed25519(id string) Key {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	return Key{
		Header: Object{"alg": "EdDSA", "kid": id},
		Public: Object{"kty": "OKP", "kid": id, "crv": "Ed25519", "x": encode(must(public, err))},
		sign:   func(message []byte) []byte { return ed25519.Sign(private, message) },
	}
}

// Sign returns a token with the given claims.
func (k Key) Sign(claims Object) string { return k.SignPayload(string(must(json.Marshal(claims)))) }

// SignPayload returns a token whose payload need not be valid.
func (k Key) SignPayload(payload string) string {
	message := encode(must(json.Marshal(k.Header))) + "." + encode([]byte(payload))
	return message + "." + encode(k.sign([]byte(message)))
}

// KeySet returns the JSON Web Key Set of some keys.
func KeySet(keys ...Key) string {
	public := []Object{}
	for _, k := range keys {
		public = append(public, k.Public)
	}
	return string(must(json.Marshal(Object{"keys": public})))
}

// Claims returns the claims of a token. The grants go into the claim "dynamo".
func Claims(issuer, subject string, expires time.Time, grants ...Object) Object {
	claims := Object{"iss": issuer, "sub": subject, "exp": expires.Unix()}
	if len(grants) > 0 {
		claims["dynamo"] = grants
	}
	return claims
}

// PrefixGrant returns a grant for all keys with a prefix.
func PrefixGrant(keyspace, role, prefix string) Object {
	return Object{"keyspace": keyspace, "role": role, "prefix": prefix}
}

// KeyGrant returns a grant for one key.
func KeyGrant(keyspace, role, key string) Object {
	return Object{"keyspace": keyspace, "role": role, "key": key}
}

func encode(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

// must panics on an error. Only a mistake in a test can cause one.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
