package rigged

// Burning is the former name of ExhaustingFuel.
//
// Deprecated: Use [ExhaustingFuel].
func Burning(module []byte, every byte) ([]byte, error) { return ExhaustingFuel(module, every) }

// Taking is the former name of SelectingSibling.
//
// Deprecated: Use [SelectingSibling].
func Taking(index byte) []byte { return SelectingSibling(index) }
