package bulk

// Firebase, and many programs that save a map, write one object in which each record is named by its ID:
//
//	{"-Nx1":{"name":"Ann"},"-Nx2":{"name":"Bob"}}
//
// A single document can have that shape too, and so can a whole database, {"users":{…},"posts":{…}}. The records of
// one collection are told from those by what they have in common.

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"

	"dynamo/cmd/dynamo/internal/progress"
	"dynamo/internal/textfile"
)

const (
	// idField is the field in which a record gets its ID, if the keys come from fields.
	idField = "id"
	// keyedSampleRecords is the number of records by which an object is judged. One that is too large to be read at
	// once needs minKeyedSample in its beginning, or it may be a database whose large collection comes next.
	keyedSampleRecords = 1000
	minKeyedSample     = 16
)

// keyedReader returns the members of such an object.
type keyedReader struct {
	scanner        objectScanner
	opened, closed bool
}

// next returns the next member. Its start is that of its value.
func (r *keyedReader) next() jsonRecord {
	s := &r.scanner
	if !r.opened {
		r.opened = true
		if err := s.expect('{'); err != nil {
			return jsonRecord{err: err}
		}
	}
	if !r.closed {
		name, _, ok, err := s.name()
		if err != nil {
			return jsonRecord{err: err}
		}
		if ok {
			j, delimiter := s.until(",}")
			j.id, r.closed = &name, delimiter == '}'
			return j
		}
		r.closed = true
	}
	_, at, err := s.skipSpace()
	if err == nil {
		err = at.Errorf("text follows the JSON object")
	}
	return jsonRecord{err: err}
}

// indexedReader returns the elements of an array, with their indexes as IDs. Firebase writes an array if the IDs are
// small numbers, and null for each that is missing.
type indexedReader struct {
	splitter *jsonSplitter
	index    int
}

func (r *indexedReader) next() jsonRecord {
	for {
		j := r.splitter.record()
		j.id = new(strconv.Itoa(r.index))
		r.index++
		if j.err != nil || string(bytes.TrimSpace(j.raw)) != "null" {
			return j
		}
	}
}

// sampleMembers returns the first members of the object in text, which may be cut off.
func sampleMembers(text []byte) (sample jsonObject) {
	r := keyedReader{scanner: objectScanner{in: &rereader{text: text}}}
	for len(sample.names) < keyedSampleRecords {
		j := r.next()
		if j.err != nil {
			break
		}
		sample.names = append(sample.names, *j.id)
		sample.values = append(sample.values, bytes.Clone(j.raw))
	}
	return sample
}

// hasOnlyObjects reports whether the object has members, and all are objects.
func (o jsonObject) hasOnlyObjects() bool {
	isOther := func(v json.RawMessage) bool { return !bytes.HasPrefix(v, []byte("{")) }
	return len(o.values) > 0 && !slices.ContainsFunc(o.values, isOther)
}

// isKeyedByID reports whether the members of an object are clearly the records of one collection: most of them have
// a field in common with another. So a single member never is, and indeed most are envelopes, as in {"data":{…}}.
func isKeyedByID(object jsonObject) bool {
	if !object.hasOnlyObjects() {
		return false
	}
	var fieldLists [][]string
	uses := make(map[string]int)
	// A member that consists of objects may be a collection itself, whose names are IDs. A plain one is not.
	isInPlain := make(map[string]bool)
	for _, value := range object.values[:min(len(object.values), keyedSampleRecords)] {
		record, _ := parseObject(value) // an invalid one is refused later
		if len(record.names) == 1 && strings.HasPrefix(record.names[0], "$") {
			return false // a type wrapper of MongoDB
		}
		isPlain := !record.hasOnlyObjects()
		for _, name := range record.names {
			uses[name]++
			isInPlain[name] = isInPlain[name] || isPlain
		}
		if len(record.names) > 0 {
			fieldLists = append(fieldLists, record.names)
		}
	}
	similar := 0
	for _, names := range fieldLists {
		if !slices.ContainsFunc(names, func(name string) bool { return isInPlain[name] }) {
			return false
		}
		if slices.ContainsFunc(names, func(name string) bool { return uses[name] > 1 }) {
			similar++
		}
	}
	return 2*similar > len(fieldLists)
}

// idKeeper gives records their IDs as a field, so that --key can name it, and the ID is not lost if it names another.
type idKeeper struct {
	keys  []string
	meter *progress.Meter
	// hasOwnIDs means that records have such a field already. None gets one then, because all keys must come from the
	// same source.
	hasOwnIDs, warned bool
}

func hasIDField(value json.RawMessage) bool {
	record, _ := parseObject(value) // other values have no fields
	return slices.ContainsFunc(record.names, func(name string) bool { return textfile.SameName(name, idField) })
}

// keep returns j with its ID in the record.
func (k *idKeeper) keep(j jsonRecord) jsonRecord {
	if j.err != nil || !json.Valid(j.raw) {
		return j
	}
	record, err := parseObject(j.raw)
	if err != nil {
		return j
	}
	hasID := func(name string) bool {
		field, _, err := record.find(name, false)
		return err == nil && keyText(field) == *j.id
	}
	switch {
	case hasID(idField) || slices.ContainsFunc(k.keys, hasID):
	case k.hasOwnIDs && !k.warned:
		k.warned = true
		k.meter.Warnf("line %d: the name %.100q of this record is not stored; without --key, such names are the keys", j.start.Line, *j.id)
	case k.hasOwnIDs:
	case hasIDField(j.raw):
		j.err = recordError{j.start.Errorf("the record %.100q has another value in its field %s; import without --key", *j.id, idField)}
	default:
		quoted, _ := json.Marshal(*j.id) // a string always has an encoding
		start := `{"` + idField + `":` + string(quoted)
		if len(record.names) > 0 {
			start += ","
		}
		j.raw = append([]byte(start), j.raw[1:]...)
	}
	return j
}

// namedRecord converts a valid member. Its name is the key.
func namedRecord(j jsonRecord) (Record, error) {
	if *j.id == "" {
		return Record{}, errors.New("the name of the record is empty")
	}
	var compact bytes.Buffer
	err := json.Compact(&compact, j.raw)
	return Record{Key: *j.id, Values: []Value{{Bytes: compact.Bytes(), ContentType: mediaJSON}}}, err
}
