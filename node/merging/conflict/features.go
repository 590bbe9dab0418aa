package conflict

import (
	"encoding/binary"

	"dynamo/resolver"
)

// features returns the features of the policy's module, or none before its first compilation. They follow
// from the module alone, however it was uploaded.
func (s *Merger) features(p Policy) resolver.Features {
	declared, _ := s.modules.traits(p.Module)
	return undeclaredFeatures(p.Module) | declared.features
}

func (s *Merger) isMerge3(p Policy) bool { return s.features(p)&resolver.FeatureMerge3 != 0 }

// undeclaredFeatures returns the features of built-in modules that were released before a module could
// declare them. Keyspaces keep such a module until their next upload.
func undeclaredFeatures(module [32]byte) resolver.Features {
	switch binary.BigEndian.Uint64(module[:]) { // the start of the SHA-256, in releases 0.1 to 0.3
	case 0x664ec98916b6c5d3, 0xcdfb80dc312deaad, 0xec8db69840bc7198, // lww
		0x4a3f1e5c616d781f, 0xb806585daed0d79f, 0x5fef32867c6a7340, // max
		0x7cf6ec49a8f7685d, 0xf795c8484b6a9f6a, 0xa376f9dd4457708b, // min
		0x03b10e4d453386bb, 0x503c3df7cfb4bbc3, 0xf2e5fcf47c220b37: // or-set
		return resolver.FeatureIgnoresAncestor
	case 0x106fbdd86bc5d624, 0xeac904272d76d9f3, 0x422fc5ae18632edc: // pn-counter
		return resolver.FeatureIgnoresAncestor | resolver.FeatureCountsPerClient
	}
	return 0
}
