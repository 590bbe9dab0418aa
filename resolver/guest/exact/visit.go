package exact

import (
	"bytes"
	"encoding/json"
	"reflect"
)

// visitor passes the parts of v that keep a client's spelling to r, and stores the results. name is that of the
// field that holds v. It reports whether v itself has changed, so that a copy must be written back.
type visitor func(r *respeller, v reflect.Value, name string) bool

// visitorFor returns the visitor of a type, or nil if the type holds no json.RawMessage, json.Number or interface.
func visitorFor(t reflect.Type) visitor {
	b := visitorBuilder{known: map[reflect.Type]visitor{}}
	visit := b.of(t)
	if b.hasLeaf {
		return visit
	}
	return nil
}

type visitorBuilder struct {
	known map[reflect.Type]visitor
	// hasLeaf is needed because a type that contains itself always gets a visitor.
	hasLeaf bool
}

func (b *visitorBuilder) of(t reflect.Type) visitor {
	switch kind := t.Kind(); {
	case t == reflect.TypeFor[json.RawMessage]():
		b.hasLeaf = true
		return visitRawMessage
	case t == reflect.TypeFor[json.Number]() || (kind == reflect.Interface && t.NumMethod() == 0):
		b.hasLeaf = true
		return visitNumbers
	case kind != reflect.Struct && kind != reflect.Map && kind != reflect.Slice && kind != reflect.Array && kind != reflect.Pointer:
		return nil
	}
	visit, ok := b.known[t]
	if !ok {
		// A type that contains itself refers to its visitor before that exists.
		b.known[t] = func(r *respeller, v reflect.Value, name string) bool { return visit(r, v, name) }
		visit = b.build(t)
		b.known[t] = visit
	}
	return visit
}

func (b *visitorBuilder) build(t reflect.Type) visitor {
	if t.Kind() == reflect.Struct {
		return b.structVisitor(t)
	}
	element := b.of(t.Elem())
	switch {
	case element == nil:
		return nil
	case t.Kind() == reflect.Map:
		return mapVisitor(t, element)
	case t.Kind() == reflect.Pointer:
		return pointerVisitor(element)
	}
	return func(r *respeller, v reflect.Value, name string) (hasChanged bool) {
		for i := range v.Len() {
			hasChanged = element(r, v.Index(i), name) || hasChanged
		}
		return hasChanged
	}
}

func (b *visitorBuilder) structVisitor(t reflect.Type) visitor {
	type field struct {
		name  string
		index int
		visit visitor
	}
	var fields []field
	numFields := t.NumField() // projects compile this file with Go 1.24, which has no Type.Fields
	for i := range numFields {
		f := t.Field(i)
		promotesFields := f.Anonymous && f.Type.Kind() == reflect.Struct
		if (!f.IsExported() && !promotesFields) || f.Tag.Get("json") == "-" {
			continue
		}
		if visit := b.of(f.Type); visit != nil {
			fields = append(fields, field{f.Name, i, visit})
		}
	}
	if fields == nil {
		return nil
	}
	return func(r *respeller, v reflect.Value, _ string) (hasChanged bool) {
		for _, f := range fields {
			hasChanged = f.visit(r, v.Field(f.index), f.name) || hasChanged
		}
		return hasChanged
	}
}

func mapVisitor(t reflect.Type, element visitor) visitor {
	return func(r *respeller, v reflect.Value, name string) bool {
		key, value := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
		for entries := v.MapRange(); entries.Next(); {
			key.SetIterKey(entries)
			value.SetIterValue(entries)
			if key.Kind() == reflect.String {
				name = key.String()
			}
			if element(r, value, name) {
				v.SetMapIndex(key, value)
			}
		}
		return false
	}
}

func pointerVisitor(element visitor) visitor {
	return func(r *respeller, v reflect.Value, name string) bool {
		if v.IsNil() || r.seen[v.Interface()] {
			return false
		}
		if r.seen == nil {
			r.seen = map[any]bool{}
		}
		r.seen[v.Interface()] = true
		element(r, v.Elem(), name)
		return false
	}
}

// visitRawMessage leaves a missing message as it is, and one that is nested too deeply for the scanner.
func visitRawMessage(r *respeller, v reflect.Value, name string) bool {
	message := v.Bytes()
	if len(message) == 0 {
		return false
	}
	written, wasRespelled := r.writtenAs(message)
	if r.isRestoring {
		v.SetBytes(written)
		return wasRespelled
	}
	if !r.text(message, name) || bytes.Equal(r.out, message) {
		return false
	}
	respelled := bytes.Clone(r.out)
	r.respelled[&respelled[0]] = respelling{written: written, text: string(respelled)}
	v.SetBytes(respelled)
	return true
}

// respelling is a message before and after a rewrite.
type respelling struct {
	written json.RawMessage
	// text is a copy, because the merge function may edit the message in place.
	text string
}

// writtenAs returns the original of a respelled message, or else the message. It goes by the address, because
// messages with equal data may have different originals.
func (r *respeller) writtenAs(message json.RawMessage) (_ json.RawMessage, wasRespelled bool) {
	if known, ok := r.respelled[&message[0]]; ok && known.text == string(message) {
		return known.written, true
	}
	return message, false
}

func visitNumbers(r *respeller, v reflect.Value, name string) bool {
	if r.isRestoring {
		return false
	}
	number, hasChanged := r.untyped(v.Interface(), name)
	if hasChanged {
		v.Set(reflect.ValueOf(number))
	}
	return hasChanged
}

// untyped respells the numbers in a value that was decoded into an interface. If v is a number that must change, it
// returns the new one.
func (r *respeller) untyped(v any, name string) (_ json.Number, hasChanged bool) {
	switch v := v.(type) {
	case json.Number:
		if v == "" { // a missing field
			return "", false
		}
		number := json.Number(r.number(string(v), name))
		return number, number != v
	case []any:
		for i, element := range v {
			if number, hasChanged := r.untyped(element, name); hasChanged {
				v[i] = number
			}
		}
	case map[string]any:
		for name, field := range v {
			if number, hasChanged := r.untyped(field, name); hasChanged {
				v[name] = number
			}
		}
	}
	return "", false
}
