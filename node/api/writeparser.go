package api

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// This file applies the table of WriteOptions to the headers of a request, and to the lines of a batch.

// givenOption is an option as a request states it.
type givenOption struct {
	request *request
	kind    WriteKinds
	// line is nil for a header.
	line *schema.BatchLine
	// name is the header or the field. text is its value, unless that is a field of another type.
	name, text string
	// isRepeated is true for a header with several lines, which text joins by commas.
	isRepeated bool
}

func withFieldIndexes(options []WriteOption) []WriteOption {
	fields := reflect.VisibleFields(reflect.TypeFor[schema.BatchLine]())
	for i, o := range options {
		options[i].fieldIndex = slices.IndexFunc(fields, func(f reflect.StructField) bool {
			return strings.HasPrefix(f.Tag.Get("json"), o.Field+",")
		})
	}
	return options
}

// parseOptions adds those of options to w that the request has as headers.
func (c *request) parseOptions(w *coordinator.WriteRequest, kind WriteKinds, options []WriteOption) error {
	for i := range options {
		o := &options[i]
		if o.Header == "" || o.set == nil || o.ignoredBy&kind != 0 {
			continue
		}
		lines := len(c.header.PeekAll(o.Header))
		if lines == 0 && (o.Type != OptionMap || o.Kinds&kind == 0) { // the set of a map finds its own headers
			continue
		}
		g := givenOption{request: c, kind: kind, name: o.Header, text: c.list(o.Header), isRepeated: lines > 1}
		switch {
		case o.Type == OptionBoolean && strings.EqualFold(g.text, "false"), o.Type == OptionList && len(c.header.Peek(o.Header)) == 0:
			continue
		case o.Type == OptionBoolean && !strings.EqualFold(g.text, "true"):
			return badRequest("%s must be true or false, not %.64q", o.Header, g.text)
		case o.Kinds&kind == 0:
			return badRequest("%s", cmp.Or(o.refusal, o.Header+" does not apply to "+c.endpoint.method))
		}
		if err := o.set(w, g); err != nil {
			return err
		}
	}
	return nil
}

// parseFields adds the options of a batch line to w. For a get, kind is 0 and w is not used.
func (c *request) parseFields(w *coordinator.WriteRequest, kind WriteKinds, l *schema.BatchLine) error {
	fields := reflect.ValueOf(l).Elem()
	for i := range c.server.writeOptions {
		o := &c.server.writeOptions[i]
		if o.Field == "" {
			continue
		}
		field := fields.Field(o.fieldIndex)
		if field.IsZero() || (o.Type == OptionMap && field.Len() == 0) {
			continue
		}
		if o.LineKinds&kind == 0 {
			return refuseLine(l.Op, cmp.Or(o.lineRefusal, "{op} takes no "+o.Field))
		}
		g := givenOption{request: c, kind: kind, line: l, name: o.Field}
		if field = reflect.Indirect(field); field.Kind() == reflect.String {
			g.text = field.String()
		}
		if err := o.set(w, g); err != nil {
			return err
		}
	}
	return nil
}

// refuseLine returns an error with a message in which {op} stands for op.
func refuseLine(op, message string) error {
	return badRequest("%s", strings.ReplaceAll(message, "{op}", op))
}

// rejectHeadersOfLines rejects the headers of a batch that apply only to single writes, so that a client does not
// rely on one that has no effect.
func (c *request) rejectHeadersOfLines() error {
	for name := range c.header.All() {
		for _, o := range c.server.writeOptions {
			header := name
			if o.Type == OptionMap {
				header = name[:min(len(name), len(o.Header))]
			}
			if o.Kinds&KindBatch == 0 && o.Header != "" && strings.EqualFold(string(header), o.Header) {
				return badRequest("%s does not apply to a batch: use the fields %s of each line", name, fieldsLike(o))
			}
		}
	}
	return nil
}

// fieldsLike lists the fields that stand for headers in a batch: the conditions if like is one, and otherwise the rest.
func fieldsLike(like WriteOption) string {
	var fields []string
	for _, o := range WriteOptions() {
		isLike := strings.HasPrefix(o.Field, "if_") == strings.HasPrefix(like.Field, "if_")
		if isLike && o.Field != "" && o.Header != "" && o.Kinds&KindBatch == 0 {
			fields = append(fields, o.Field)
		}
	}
	last := len(fields) - 1
	return strings.Join(fields[:last], ", ") + " and " + fields[last]
}
