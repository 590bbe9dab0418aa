package measure

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// batchKeys is the number of puts in a batch, which is dynamo's default limit.
const batchKeys = 1000

// settings describes the load, which is the same for every store.
type settings struct {
	Rounds       int           `json:"rounds"`
	Duration     time.Duration `json:"duration_ns"`
	Clients      int           `json:"clients"`
	BatchClients int           `json:"batch_clients"`
	Keys         int           `json:"keys"`
	LargeKeys    int           `json:"large_keys"`
	ValueBytes   int           `json:"value_bytes"`
	Reads        float64       `json:"reads"` // share of reads in the mixed load
	CartHistory  int           `json:"cart_history"`
	Settle       time.Duration `json:"settle_ns"`
	Brief        bool          `json:"brief"`
	Memory       string        `json:"memory,omitempty"` // of each dynamo node

	// Shared lists the stores whose callers share client objects. In the others, each caller has its own.
	Shared []share `json:"shared,omitempty"`

	// Lasting starts the stores anew for each mode, and extends each load with writes until a checkpoint has finished.
	Lasting bool `json:"lasting,omitempty"`

	// Turn is the longest time for which a store has its load before the next store's turn, or 0 for turnLength.
	Turn time.Duration `json:"turn_ns,omitempty"`

	// BatchDuration replaces Duration for the batches of the modes batch and batch-unkeyed, unless it is zero.
	BatchDuration time.Duration `json:"batch_duration_ns,omitempty"`

	// The mode large uses these instead of Duration and Memory. Saved reports may lack them.
	LargeDuration time.Duration `json:"large_duration_ns,omitempty"`
	LargeMemory   string        `json:"large_memory,omitempty"`
	// LargeTogether keeps all stores of the large modes running, so that they take turns.
	LargeTogether bool `json:"large_together,omitempty"`
}

// memoryIn returns the memory limit of each dynamo node in a mode, or "" for none.
func (s settings) memoryIn(mode string) string {
	switch {
	case mode == cachedMode:
		return cachedMemory
	case mode == largeMode && s.LargeMemory != "":
		return s.LargeMemory
	}
	return s.Memory
}

// describe says how the figures of a mode were measured.
func (s settings) describe(mode string) string {
	rounds := fmt.Sprintf("Medians of %d × %g s", s.Rounds, s.Duration.Seconds())
	values := "values"
	if isLarge(mode) && s.LargeDuration > 0 {
		rounds = fmt.Sprintf("One load, then medians of %d × %g s (%g s for only reads)", s.Rounds, s.LargeDuration.Seconds(), s.Duration.Seconds())
		values = "JSON values"
	}
	isBatch := mode == "batch" || mode == "batch-unkeyed"
	if isBatch && s.BatchDuration > 0 {
		rounds = fmt.Sprintf("Medians of %d × %g s (%g s for single PUTs)", s.Rounds, s.BatchDuration.Seconds(), s.Duration.Seconds())
	}
	if s.Lasting && !isLarge(mode) {
		rounds = s.describeLastingRounds(isBatch)
	}
	callers := "clients"
	if len(s.Shared) > 0 {
		callers = "callers"
	}
	text := fmt.Sprintf("%s, with %d %s and %s of %s bytes", rounds, s.Clients, callers, values, thousands(float64(s.ValueBytes)))
	if isBatch {
		text += fmt.Sprintf("; the batches come from %d of the %s", s.BatchClients, callers)
	}
	if len(s.Shared) > 0 {
		text += "; shared clients: " + describeShares(s.Shared)
	}
	if s.Turn > turnLength {
		text += fmt.Sprintf("; turns of up to %g s", s.Turn.Seconds())
	}
	if memory := s.memoryIn(mode); memory != "" {
		text += ", and " + memory + " for each dynamo node"
	}
	return text
}

func (s settings) describeLastingRounds(isBatch bool) string {
	shortest := s.Duration
	if isBatch {
		shortest = cmp.Or(s.BatchDuration, s.Duration)
	}
	if s.Rounds == 1 {
		return fmt.Sprintf("One round of at least %g s", shortest.Seconds())
	}
	return fmt.Sprintf("Medians of %d rounds of at least %g s", s.Rounds, shortest.Seconds())
}

func (s settings) check() error {
	switch {
	case s.Rounds < 1:
		return errors.New("-rounds must be at least 1")
	case s.Duration < 100*time.Millisecond:
		return errors.New("-duration must be at least 100ms: server CPU is counted in steps of 10ms")
	case s.Turn < 100*time.Millisecond:
		return errors.New("-turn must be at least 100ms")
	case s.BatchDuration != 0 && s.BatchDuration < s.Duration:
		return errors.New("-batch-duration must be at least as long as -duration")
	case s.Clients < 1 || s.BatchClients < 1:
		return errors.New("-clients and -batch-clients must be at least 1")
	case min(s.Keys, s.LargeKeys) < batchKeys:
		return fmt.Errorf("-keys and -large-keys must be at least %d, the size of a batch", batchKeys)
	case s.ValueBytes < 1 || s.ValueBytes > 8192:
		return errors.New("-value-bytes must be from 1 to 8192: a batch must fit into one request of every store")
	case s.CartHistory < 0 || s.Settle < 0:
		return errors.New("-cart-history and -settle must not be negative")
	case s.Memory != "" && !regexp.MustCompile(`^[1-9][0-9]{0,6}[MG]iB$`).MatchString(s.Memory):
		return fmt.Errorf("-memory must be a size such as 512MiB or 4GiB, not %q", s.Memory)
	}
	return nil
}

// build is one dynamo binary.
type build struct{ name, path string }

// parseBuilds reads PATH, or NAME=PATH,NAME=PATH.
func parseBuilds(list string) ([]build, error) {
	valid := regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)
	if name, _, named := strings.Cut(list, "="); !named || !valid.MatchString(name) {
		if list == "" {
			return nil, errors.New("-dynamo must name a binary")
		}
		return []build{{name: "dynamo", path: list}}, nil
	}
	seen := map[string]bool{}
	var builds []build
	for part := range strings.SplitSeq(list, ",") {
		name, path, _ := strings.Cut(part, "=")
		if !valid.MatchString(name) || path == "" {
			return nil, fmt.Errorf("-dynamo: %q must be NAME=PATH", part)
		}
		if seen[name] {
			return nil, fmt.Errorf("-dynamo: %s is named twice", name)
		}
		seen[name] = true
		builds = append(builds, build{name: name, path: path})
	}
	return builds, nil
}
