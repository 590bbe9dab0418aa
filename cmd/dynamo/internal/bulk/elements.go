package bulk

import (
	"cmp"
	"io"

	"dynamo/internal/textfile"
)

// elementReader returns the elements of an array that is a member of an object. Several such objects may follow each
// other, as when the pages of an export are concatenated.
type elementReader struct {
	scanner objectScanner
	// array is the name of the member.
	array string
	// other gets each other member, and can end the input with an error. The value is valid only during the call.
	other func(name string, value []byte, at textfile.Position) error
	// inObject is set between the braces of an object, and inArray while its array has more elements.
	inArray, inObject bool
	// afterArray is set until the delimiter that follows the array has been read.
	afterArray bool
}

// next returns the next element, or io.EOF after the last object.
func (r *elementReader) next() jsonRecord {
	for {
		if !r.inArray {
			if err := r.findArray(); err != nil {
				return jsonRecord{err: err}
			}
		}
		element, delimiter := r.scanner.until(",]")
		r.inArray, r.afterArray = delimiter == ',', true
		if element.err != nil || len(element.raw) > 0 {
			return element
		}
	}
}

// findArray skips to the start of the next array.
func (r *elementReader) findArray() error {
	s := &r.scanner
	if r.afterArray {
		space, delimiter := s.until(",}")
		if space.err != nil {
			return space.err
		}
		r.inObject, r.afterArray = delimiter == ',', false
	}
	for {
		if !r.inObject {
			if err := s.expect('{'); err != nil {
				return err
			}
		}
		name, start, ok, err := s.name()
		r.inObject = ok
		switch {
		case err != nil:
			return err
		case !ok:
			continue
		case name == r.array:
			err = s.expect('[')
			if err == io.EOF {
				err = start.Errorf("%w", errEndsInObject)
			}
			return err
		}
		value, delimiter := s.until(",}")
		if err := cmp.Or(r.other(name, value.raw, start), value.err); err != nil {
			return err
		}
		r.inObject = delimiter == ','
	}
}
