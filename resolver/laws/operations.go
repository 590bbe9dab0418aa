package laws

import (
	"fmt"
	"slices"

	"dynamo/resolver"
	"dynamo/resolver/internal/section"
)

// OperationsSectionName is the custom section that holds a module's sample operations. It has the
// format of the samples section, with two entries for each operation: content type and body.
const OperationsSectionName = section.Operations

// Operation is a sample input for a module's update function.
type Operation struct {
	Body []byte
	// ContentType defaults to application/json.
	ContentType string
}

// Operations returns the sample operations in a module's custom section, if any. Their bodies
// alias module.
func Operations(module []byte) ([]Operation, error) {
	b, err := section.Get(module, OperationsSectionName)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSamples, err)
	}
	return parseOperations(b)
}

// OperationsOf returns the sample operations that a loaded module has for its configuration, or
// else those in its custom section.
func OperationsOf(m *resolver.Module) ([]Operation, error) {
	return parseOperations(m.Description().Operations)
}

// WithOperations returns a copy of module whose sample operations are ops.
func WithOperations(module []byte, ops []Operation) ([]byte, error) {
	var entries [][]byte
	for _, op := range ops {
		entries = append(entries, []byte(op.ContentType), op.Body)
	}
	return withEntries(module, OperationsSectionName, entries)
}

func parseOperations(b []byte) ([]Operation, error) {
	entries, err := parseSamples(b)
	if err != nil {
		return nil, fmt.Errorf("sample operations (at most %d): %w", maxSamples/2, err)
	}
	if len(entries)%2 != 0 {
		return nil, fmt.Errorf("sample operations: %w: a content type has no body", ErrSamples)
	}
	var ops []Operation
	for pair := range slices.Chunk(entries, 2) {
		ops = append(ops, Operation{ContentType: string(pair[0]), Body: pair[1]})
	}
	return ops, nil
}
