package bulk

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
)

// DynamoDB and MongoDB write a value with its type, as {"N":"7"} or {"$numberLong":"7"}. This file converts
// such type wrappers to plain JSON.

// rewriteJSON decodes raw, converts it, and encodes the result with sorted fields. Numbers keep their digits.
func rewriteJSON(raw []byte, convert func(any) (any, error)) ([]byte, error) {
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return nil, err
	}
	v, err := convert(v)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err = newEncoder(&b).Encode(v)
	return bytes.TrimSpace(b.Bytes()), err
}

// wrapper returns the name and the value of an object's only field. The name is empty for other values.
func wrapper(v any) (string, any) {
	if object, _ := v.(map[string]any); len(object) == 1 {
		for name, value := range object {
			return name, value
		}
	}
	return "", nil
}

func isDynamoDBItem(raw []byte) bool {
	plain, err := rewriteJSON(raw, plainDynamoDBItem)
	return err == nil && string(plain) != "{}"
}

// plainDynamoDBItem converts an item, which an export wraps in the field Item.
func plainDynamoDBItem(v any) (any, error) {
	if name, item := wrapper(v); name == "Item" {
		v = item
	}
	return plainDynamoDBMap(v)
}

func plainDynamoDBMap(v any) (_ any, err error) {
	attributes, ok := v.(map[string]any)
	if !ok {
		return nil, errNotDynamoDB
	}
	for name, value := range attributes {
		if attributes[name], err = plainDynamoDBValue(value); err == errNotDynamoDB {
			return nil, fmt.Errorf("field %.60q: %w", name, err)
		} else if err != nil {
			return nil, err
		}
	}
	return attributes, nil
}

var errNotDynamoDB = errors.New(`not a DynamoDB value, such as {"S":"text"}`)

// plainDynamoDBValue converts an attribute. Sets become arrays, and binary values stay base64.
func plainDynamoDBValue(v any) (_ any, err error) {
	kind, inner := wrapper(v)
	switch inner := inner.(type) {
	case string:
		if kind == "S" || kind == "B" {
			return inner, nil
		}
		if number, ok := jsonNumber(inner); ok && kind == "N" {
			return number, nil
		}
	case bool:
		if kind == "BOOL" {
			return inner, nil
		}
		if kind == "NULL" {
			return nil, nil
		}
	case map[string]any:
		if kind == "M" {
			return plainDynamoDBMap(inner)
		}
	case []any:
		isSet := kind == "SS" || kind == "NS" || kind == "BS"
		if !isSet && kind != "L" {
			break
		}
		for i, element := range inner {
			if isSet {
				element = map[string]any{kind[:1]: element}
			}
			if inner[i], err = plainDynamoDBValue(element); err != nil {
				return nil, err
			}
		}
		return inner, nil
	}
	return nil, errNotDynamoDB
}

// jsonNumber converts a number without thousands separators.
func jsonNumber(text string) (json.Number, bool) {
	number, ok := parseNumber(text, '.')
	return number, ok && !strings.ContainsAny(text, ", '")
}

// plainMongoDB converts Extended JSON. Wrappers without a plain form, such as $timestamp, stay.
func plainMongoDB(raw []byte) ([]byte, error) {
	return rewriteJSON(raw, func(v any) (any, error) { return plainMongoDBValue(v), nil })
}

func plainMongoDBValue(v any) any {
	switch v := v.(type) {
	case []any:
		for i, element := range v {
			v[i] = plainMongoDBValue(element)
		}
	case map[string]any:
		for name, value := range v {
			v[name] = plainMongoDBValue(value)
		}
		if plain, ok := unwrapMongoDB(wrapper(v)); ok {
			return plain
		}
	}
	return v
}

// unwrapMongoDB converts one wrapper, whose content is already plain.
func unwrapMongoDB(kind string, inner any) (any, bool) {
	text, isText := inner.(string)
	switch kind {
	case "$oid", "$uuid", "$symbol":
		return text, isText
	case "$numberInt", "$numberLong", "$numberDouble", "$numberDecimal":
		return jsonNumber(text)
	case "$date":
		number, _ := inner.(json.Number)
		if ms, err := number.Int64(); err == nil {
			return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.999Z"), true
		}
		return text, isText
	case "$binary":
		const uuidSubtype = "04"
		binary, _ := inner.(map[string]any)
		text, isText = binary["base64"].(string)
		if b, _ := base64.StdEncoding.DecodeString(text); binary["subType"] == uuidSubtype && len(b) == 16 {
			return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:]), true
		}
		return text, isText
	}
	return nil, false
}
