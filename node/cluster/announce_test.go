package cluster

import "testing"

func TestAnnouncement(t *testing.T) {
	for nonce, want := range map[string]Announcement{
		"0123456789abcdef":          {},
		"012345678format\x04":       {MaxFormat: 4},
		"01234v0.6format\x07":       {MaxFormat: 7}, // releases 0.8 to 0.14
		"01234rl\x00\x0fformat\x07": {Release{0, 15}, 7},
		"01234rl\x01\x02format\x09": {Release{1, 2}, 9},
	} {
		if got := Announced([16]byte([]byte(nonce))); got != want {
			t.Errorf("nonce %q: got %+v, want %+v", nonce, got, want)
		}
		if want.Release == (Release{}) {
			continue
		}
		if got := Announce([16]byte([]byte("0123456789abcdef")), want); string(got[:]) != nonce {
			t.Errorf("%+v: got nonce %q, want %q", want, got, nonce)
		}
	}
}
