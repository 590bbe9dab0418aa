package client

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
)

const signingKey = "0123456789abcdef0123456789abcdef"

func sampleClaims() Claims {
	return Claims{Issuer: "app", Subject: "ann", TTL: time.Minute, Grants: []Grant{
		{Keyspace: "docs", Key: "ann/", Prefix: true, Role: "write"},
		{Keyspace: "docs", Key: "bob/plan", Role: "read"},
		{Keyspace: "prices", Prefix: true, Role: "read"},
	}}
}

func TestSignToken(t *testing.T) {
	// Python's hmac module has signed this token.
	const want = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJkeW5hbW8iOlt7ImtleXNwYWNlIjoiZG9jcyIsInByZWZpeCI6ImFubi8iLCJyb2xlIjoid3JpdGUifSx7ImtleSI6ImJvYi9wbGFuIiwia2V5c3BhY2UiOiJkb2NzIiwicm9sZSI6InJlYWQifSx7ImtleXNwYWNlIjoicHJpY2VzIiwicHJlZml4IjoiIiwicm9sZSI6InJlYWQifV0sImV4cCI6OTQ2Njg0ODYwLCJpYXQiOjk0NjY4NDgwMCwiaXNzIjoiYXBwIiwic3ViIjoiYW5uIn0.TnRsTCztG-EMBuoVU0wN90ExRLZojuV9oCNGiHmBQ-s"
	synctest.Test(t, func(t *testing.T) { // the time is the start of the year 2000
		for _, file := range []string{signingKey, signingKey + "\n", "\ufeff\r\n " + signingKey + "\r\n" + strings.ToUpper(signingKey)} {
			got, err := SignToken([]byte(file), sampleClaims())
			assert.OK(t, err)
			if got != want {
				t.Errorf("the key file %q gives %s, want %s", file, got, want)
			}
		}
	})
}

func TestSignTokenRefusals(t *testing.T) {
	if _, err := SignToken([]byte(signingKey[1:]+"\n"+signingKey), sampleClaims()); err == nil {
		t.Error("a short key was accepted")
	}
	for want, change := range map[string]func(*Claims){
		"subject are required": func(c *Claims) { c.Subject = "" },
		"TTL must be positive": func(c *Claims) { c.TTL = 0 },
		"key is empty":         func(c *Claims) { c.Grants[1].Key = "" },
		"not UTF-8":            func(c *Claims) { c.Grants[0].Key = "\xff" },
		"role must be":         func(c *Claims) { c.Grants[0].Role = "admin" },
	} {
		claims := sampleClaims()
		change(&claims)
		if _, err := SignToken([]byte(signingKey), claims); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
