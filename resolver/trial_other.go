//go:build !linux && !darwin

package resolver

import "time"

// On other systems only the parent's timeout limits the child.
const defaultTrialWall = 90 * time.Second

func allowedLimits(memoryBytes, cpuSeconds uint64) (uint64, uint64) { return memoryBytes, cpuSeconds }

func limitProcess(_, _ uint64) error { return nil }

func exitOnCPULimit() (stop func()) { return func() {} }
