package gossip

import (
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"slices"
)

// SetSecrets makes gossip encrypt with secret, and decrypt with secret or any of others. The
// Memberlist must have been created with a secret. Calls must not be concurrent.
func (m *Memberlist) SetSecrets(secret string, others ...string) error {
	var keys [][]byte
	var errs []error
	secrets := append([]string{secret}, others...)
	for i, s := range secrets {
		if !slices.Contains(secrets[:i], s) {
			key := gossipKey(m.opts.Cluster, s)
			keys, errs = append(keys, key), append(errs, m.keyring.AddKey(key))
		}
	}
	if len(m.keyring.GetKeys()) > len(keys) {
		// RemoveKey shifts a slice that receivers read without a lock, so only the last key can be
		// removed safely. UseKey moves a key to the front of a new slice.
		for _, key := range slices.Backward(keys) {
			errs = append(errs, m.keyring.UseKey(key))
		}
		for _, key := range slices.Backward(m.keyring.GetKeys()[len(keys):]) {
			errs = append(errs, m.keyring.RemoveKey(key))
		}
	}
	return errors.Join(append(errs, m.keyring.UseKey(keys[0]))...)
}

// gossipKey derives the AES-256 key.
func gossipKey(cluster, secret string) []byte {
	h := hmac.New(sha256.New, []byte(secret))
	h.Write([]byte("dynamo gossip\x00" + cluster))
	return h.Sum(nil)
}
