package resolverfile

import (
	"os"
	"path/filepath"
	"strings"

	"dynamo/resolver/laws"
)

// ReadSamples returns the contents of the files in dir, or nil if dir is "".
func ReadSamples(dir string) (values [][]byte, err error) {
	if dir == "" {
		return nil, nil
	}
	err = forEachFile(dir, func(_ string, b []byte) { values = append(values, b) })
	return values, err
}

// ReadOperations returns the sample operations in the subdirectory "operations" of dir, if there is
// one. The name of a file selects its content type.
func ReadOperations(dir string) (ops []laws.Operation, err error) {
	sub := filepath.Join(dir, "operations")
	if info, err := os.Stat(sub); dir == "" || os.IsNotExist(err) || (err == nil && !info.IsDir()) {
		return nil, nil
	}
	err = forEachFile(sub, func(name string, b []byte) {
		op := laws.Operation{Body: b, ContentType: "application/json"}
		switch name = strings.ToLower(name); {
		case strings.HasSuffix(name, ".patch.json"):
			op.ContentType = "application/merge-patch+json"
		case strings.HasSuffix(name, ".txt"):
			op.ContentType = "text/plain"
		}
		ops = append(ops, op)
	})
	return ops, err
}

// forEachFile calls visit with the name and contents of each file in dir, in name order.
func forEachFile(dir string, visit func(name string, contents []byte)) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() {
			continue
		}
		b, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return err
		}
		visit(e.Name(), b)
	}
	return nil
}
