package main

import (
	"math"
	"slices"
	"sync"
	"time"
)

// A recorder counts acknowledged or consumed records, and keeps the latency of each one that arrives while the window is open.
// A latency starts when the record was due, so a stalled client cannot hide the delay of later records.
type recorder struct {
	// The start of the schedule. Due times are relative to it.
	started time.Time

	mutex      sync.Mutex
	open       bool
	latencies  []time.Duration
	total      int
	errors     int
	firstError string
}

type summary struct {
	// Records in the window.
	Records int `json:"records"`
	// Records and errors of the whole run, including the warm-up.
	Total      int    `json:"total"`
	Errors     int    `json:"errors"`
	FirstError string `json:"first_error"`
	// Nil if the window had no records.
	LatencyMs map[string]float64 `json:"latency_ms"`
}

func (r *recorder) setOpen(open bool) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.open = open
}

func (r *recorder) add(due time.Duration) {
	latency := time.Since(r.started) - due
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.total++
	if r.open {
		r.latencies = append(r.latencies, latency)
	}
}

func (r *recorder) fail(err error) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.errors == 0 {
		r.firstError = err.Error()
	}
	r.errors++
}

func (r *recorder) summary() summary {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	result := summary{Records: len(r.latencies), Total: r.total, Errors: r.errors, FirstError: r.firstError}
	if len(r.latencies) == 0 {
		return result
	}
	slices.Sort(r.latencies)
	result.LatencyMs = map[string]float64{}
	for name, share := range map[string]float64{"p50": 0.5, "p99": 0.99, "p999": 0.999, "max": 1} {
		rank := int(math.Ceil(float64(len(r.latencies)) * share))
		result.LatencyMs[name] = float64(r.latencies[rank-1].Microseconds()) / 1000
	}
	return result
}
