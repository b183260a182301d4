package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// repeat runs clients that each wait for one operation before they begin the next. It prints "ready" when each has done one, and
// begins at the first line of input. It prints its results as JSON after -seconds or -units, whichever comes first.
func repeat(o options) error {
	prepare, isKnown := operations[o.repeat]
	if !isKnown {
		return fmt.Errorf("unknown operation %q; operations.go lists them", o.repeat)
	}
	var next, units atomic.Int64
	var running sync.WaitGroup
	attempt := func(one step) (int, error) {
		ctx, cancel := context.WithTimeout(context.Background(), readyTimeout)
		defer cancel()
		return one(ctx, int(next.Add(1)-1))
	}
	steps := make([]step, o.clients)
	for client := range steps {
		running.Go(func() {
			steps[client] = prepare(o, fmt.Sprint("client-", os.Getpid(), "-", client))
			// Leaders and coordinators may still be loading.
			for deadline := time.Now().Add(readyTimeout); ; time.Sleep(createRetryDelay) {
				if _, err := attempt(steps[client]); err == nil || time.Now().After(deadline) {
					check(err)
					return
				}
			}
		})
	}
	running.Wait()
	fmt.Println("ready")
	bufio.NewScanner(os.Stdin).Scan()

	latencies := recorder{started: time.Now(), open: true}
	for _, one := range steps {
		running.Go(func() {
			for began := time.Duration(0); began.Seconds() < o.seconds && units.Load() < o.units; began = time.Since(latencies.started) {
				done, err := attempt(one)
				check(err)
				latencies.add(began)
				units.Add(int64(done))
			}
		})
	}
	running.Wait()
	seconds := time.Since(latencies.started).Seconds()
	return json.NewEncoder(os.Stdout).Encode(map[string]any{"units": units.Load(), "seconds": seconds, "latency_ms": latencies.summary().LatencyMs})
}
