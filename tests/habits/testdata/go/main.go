// This program has three-way functions with common habits. As a module, it runs the one that the field "habit"
// names. As a native program, it does the same without the guest library, like plain.mjs.
package main

import (
	"bytes"
	"encoding/json"
	"log"
	"maps"
	"os"
	"reflect"
	"slices"

	"dynamo/resolver/guest"
	"dynamo/resolver/guest/exact"
	"dynamo/resolver/guest/features"
	"dynamo/resolver/guest/merge3"
)

type document struct {
	Habit string            `json:"habit"`
	Tasks json.RawMessage   `json:"tasks"`
	Tags  []json.RawMessage `json:"tags"`
	Prefs any               `json:"prefs"`
}

func merge(base, older, newer document) (_ document, err error) {
	switch newer.Habit {
	case "nested-raw":
		newer.Tasks, err = mergeTasks(base.Tasks, older.Tasks, newer.Tasks)
	case "deep-equal":
		if reflect.DeepEqual(base.Prefs, newer.Prefs) {
			newer.Prefs = older.Prefs
		}
	case "raw-set":
		for _, tag := range older.Tags {
			if !slices.ContainsFunc(slices.Concat(base.Tags, newer.Tags), equalTo(tag)) {
				newer.Tags = append(newer.Tags, tag)
			}
		}
	}
	return newer, err
}

func mergeTasks(encoded ...json.RawMessage) (json.RawMessage, error) {
	var sides [3]map[string]json.RawMessage
	for i, text := range encoded {
		if text == nil {
			continue
		}
		if err := json.Unmarshal(text, &sides[i]); err != nil {
			return nil, err
		}
	}
	base, older, merged := sides[0], sides[1], maps.Clone(sides[2])
	for id, task := range older {
		if !bytes.Equal(task, base[id]) {
			merged[id] = task
		}
	}
	return json.Marshal(merged)
}

func equalTo(a json.RawMessage) func(json.RawMessage) bool {
	return func(b json.RawMessage) bool { return bytes.Equal(a, b) }
}

// addTag adds a tag unless the document has it.
func addTag(decode func([]byte, any) error, value, operation []byte) ([]byte, error) {
	var doc document
	var tag json.RawMessage
	if err := decode(value, &doc); err != nil {
		return nil, err
	}
	if err := decode(operation, &tag); err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(doc.Tags, equalTo(tag)) {
		doc.Tags = append(doc.Tags, tag)
	}
	return json.Marshal(doc)
}

// decodeCanonical is the manual's advice for an update function that compares messages.
func decodeCanonical(value []byte, v any) error {
	canonical, err := exact.Canonical(value)
	if err != nil {
		return err
	}
	return exact.Decode(canonical, v)
}

var _ = merge3.ValidatedJSON(merge, nil)

var _ = features.Enable(features.Options{Update: func(r guest.UpdateRequest) (guest.Result, error) {
	value, err := addTag(decodeCanonical, r.Value.Value, r.Operation)
	return guest.Value("application/json", value), err
}})

func runPlain(args []json.RawMessage) (json.RawMessage, error) {
	if len(args) == 2 {
		return addTag(json.Unmarshal, args[0], args[1])
	}
	var docs [3]document
	for i := range docs {
		if err := json.Unmarshal(args[i], &docs[i]); err != nil {
			return nil, err
		}
	}
	merged, err := merge(docs[0], docs[1], docs[2])
	if err != nil {
		return nil, err
	}
	return json.Marshal(merged)
}

func main() {
	var calls []struct{ Args []json.RawMessage }
	err := json.NewDecoder(os.Stdin).Decode(&calls)
	results := make([]json.RawMessage, len(calls))
	for i := 0; i < len(calls) && err == nil; i++ {
		results[i], err = runPlain(calls[i].Args)
	}
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(results)
	}
	if err != nil {
		log.Fatal(err)
	}
}
