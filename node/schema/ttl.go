package schema

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

// TTL is the lifetime of a value. Zero means that it does not expire. In JSON it is a string that
// ParseTTL accepts, or a number of seconds.
type TTL time.Duration

const (
	// MaxTTL is 100 years.
	MaxTTL = TTL(36525 * 24 * time.Hour)
	// MaxMetadataBytes limits the names and values of a version's metadata together.
	MaxMetadataBytes = 2 << 10
)

// ParseTTL parses whole seconds, or a duration such as "30m".
func ParseTTL(s string) (TTL, error) {
	text := strings.TrimSpace(s) // units are case-sensitive: "1M" may mean a month
	if strings.Trim(text, "0123456789") == "" {
		text += "s"
	}
	d, err := ParseDuration(text)
	roundedToZero := d == 0 && strings.ContainsAny(text, "123456789")
	if err != nil || strings.ContainsAny(text, "+-") || TTL(d) > MaxTTL || roundedToZero {
		return 0, fmt.Errorf("%.64q is not a valid TTL: use whole seconds or a duration such as 30m or 7d, up to 100 years, or 0 for no expiry", s)
	}
	return TTL(d), nil
}

// String returns a duration without trailing zero units, such as "30m".
func (t TTL) String() string {
	return strings.NewReplacer("h0m0s", "h", "m0s", "m", "µ", "u").Replace(time.Duration(t).String())
}

// MarshalJSON implements json.Marshaler.
func (t TTL) MarshalJSON() ([]byte, error) { return json.Marshal(t.String()) }

// UnmarshalJSON implements json.Unmarshaler.
func (t *TTL) UnmarshalJSON(b []byte) (err error) {
	if string(b) == "null" {
		return nil
	}
	var text string
	if !bytes.HasPrefix(b, []byte(`"`)) {
		text = string(b)
	} else if err := json.Unmarshal(b, &text); err != nil {
		return err
	}
	if *t, err = ParseTTL(text); err != nil {
		return fmt.Errorf("ttl: %w", err)
	}
	return nil
}
