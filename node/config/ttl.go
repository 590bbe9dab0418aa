package config

import (
	"time"

	"dynamo/node/schema"
)

// ttl reads a lifetime. Unlike other durations it may be a number of seconds, as in the HTTP API.
func (f *fields) ttl(key string) time.Duration {
	tag := "!!str"
	if n := f.value[key]; n != nil && n.Tag == "!!int" {
		tag = n.Tag
	}
	text, ok := f.scalar(key, tag, "seconds or a duration")
	if !ok {
		return 0
	}
	ttl, err := schema.ParseTTL(text)
	if err != nil {
		f.fail(key, "write 90, 30m or 168h", "expected seconds or a duration of up to 100 years, got %s", f.raw(key))
	}
	return time.Duration(ttl)
}
