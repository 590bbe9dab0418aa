package openapi

import (
	"encoding/json"
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"
	"time"

	"dynamo/node/schema"
)

// schemas collects the named schemas of the document. It derives them from Go types, following the
// rules of encoding/json.
type schemas map[string]object

// output returns the schema of a response type. Fields that are always encoded are required.
func (s schemas) output(v any) object { return s.of(reflect.TypeOf(v), true) }

// input returns the schema of a named request type with the given required fields.
func (s schemas) input(v any, required ...string) object {
	t := reflect.TypeOf(v)
	reference := s.of(t, false)
	s[t.Name()] = record(s.properties(t.Name()), required...)
	return reference
}

// properties returns the fields of a named schema, for modification.
func (s schemas) properties(name string) object { return s[name]["properties"].(object) }

// nullable returns a schema that also allows null. It inlines a reference, because in OpenAPI 3.0.3
// nullable only relaxes the type that stands beside it.
func (s schemas) nullable(o object) object {
	if target, ok := o["$ref"].(string); ok {
		o = s[path.Base(target)]
	}
	return with(o, "nullable", true)
}

func (s schemas) of(t reflect.Type, isOutput bool) object {
	switch t {
	case reflect.TypeFor[time.Time]():
		return formatted("date-time")
	case reflect.TypeFor[[]byte]():
		return formatted("byte")
	case reflect.TypeFor[json.RawMessage](), reflect.TypeFor[any]():
		return typed("object") // the caller must replace it; TestOpenAPISuitsGenerators checks that
	case reflect.TypeFor[schema.TTL]():
		return object{"description": "Seconds, or a duration such as 30m.", "oneOf": []object{typed("integer"), typed("string")}}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return s.of(t.Elem(), isOutput)
	case reflect.Bool:
		return typed("boolean")
	case reflect.String:
		return typed("string")
	case reflect.Float32, reflect.Float64:
		return typed("number")
	case reflect.Slice, reflect.Array:
		if t.Elem() == reflect.TypeFor[[]byte]() {
			return array(s.nullable(formatted("byte")))
		}
		return array(s.of(t.Elem(), isOutput))
	case reflect.Map:
		return with(typed("object"), "additionalProperties", s.of(t.Elem(), isOutput))
	case reflect.Struct:
		if s[t.Name()] == nil {
			s[t.Name()] = object{} // ends the recursion of a type that contains itself
			properties, required := s.fields(t, isOutput)
			s[t.Name()] = record(properties, required...)
		}
		return ref("schemas", t.Name())
	}
	return with(typed("integer"), "format", "int64")
}

func (s schemas) fields(t reflect.Type, isOutput bool) (properties object, required []string) {
	properties, promoted := object{}, object{}
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch kind := f.Type.Kind(); {
		case f.Anonymous && kind == reflect.Pointer:
			inner, _ := s.fields(f.Type.Elem(), isOutput)
			maps.Copy(promoted, inner)
		case f.Anonymous:
			inner, innerRequired := s.fields(f.Type, isOutput)
			maps.Copy(promoted, inner)
			required = append(required, innerRequired...)
		case f.IsExported() && name != "-":
			field := s.of(f.Type, isOutput)
			if isOutput && !strings.Contains(options, "omit") {
				required = append(required, name)
				if kind == reflect.Pointer || kind == reflect.Slice || kind == reflect.Map {
					field = s.nullable(field)
				}
			}
			properties[name] = field
		}
	}
	maps.Copy(promoted, properties) // outer fields hide embedded ones
	slices.Sort(required)
	return promoted, slices.Compact(required)
}

func typed(name string) object { return object{"type": name} }

func formatted(format string) object { return with(typed("string"), "format", format) }

func enum(values ...string) object { return with(typed("string"), "enum", values) }

func array(items object) object { return with(typed("array"), "items", items) }

func ref(section, name string) object { return object{"$ref": "#/components/" + section + "/" + name} }

func record(properties object, required ...string) object {
	o := with(typed("object"), "properties", properties)
	if len(required) > 0 {
		o["required"] = required
	}
	return o
}

// with returns a copy of o with one field set.
func with(o object, name string, value any) object {
	o = maps.Clone(o)
	o[name] = value
	return o
}
