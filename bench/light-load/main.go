// Command light-load is a Kafka client that leaves the cores to the brokers. Its producers repeat prepared batches, and its
// consumers read only the batch headers. Once the load runs, any error ends the program.
//
//	light-load [FLAG…] ready    waits until the broker knows enough brokers for the replicas
//	light-load [FLAG…] run      creates the topic, and produces and consumes until the standard input closes
//	light-load [FLAG…] drain    reads the topic once
//	light-load [FLAG…] delete   deletes the topic
//
// run prints its totals as JSON when the load has begun, and for each line of input. drain prints them at its end.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"log"
	"os"
	"slices"
	"sync"
	"time"
)

var (
	bootstrap      = flag.String("bootstrap", "", "host:port of one broker")
	authority      = flag.String("ca", "", "use TLS, and trust this PEM file")
	topic          = flag.String("topic", "light-load", "the topic's name")
	partitionCount = flag.Int("partitions", 48, "the topic's partitions")
	replicas       = flag.Int("replicas", 3, "the topic's replicas, which must all stay in sync")
	oneLeader      = flag.Bool("one-leader", false, "the replicas are the brokers from 1 on, and broker 1 leads every partition")
	producers      = flag.Int("producers", 4, "each has a connection to every leader")
	consumers      = flag.Int("consumers", 1, "each reads the whole topic")
	records        = flag.Int("records", 15, "records in a batch")
	recordBytes    = flag.Int("size", 1024, "bytes of JSON in a record")
	perRequest     = flag.Int("batches", 4, "batches in a request, each for another partition")
	codec          = flag.String("codec", "none", "none, lz4 or zstd")
	rate           = flag.Float64("rate", 0, "MB/s of batches from all producers; 0 is as fast as possible")
)

// totals counts the bytes of batches since the start, and keeps the latencies since the last print.
type totals struct {
	sync.Mutex
	acked, read int
	latencies   []time.Duration
}

func (t *totals) addAcked(bytes int, latency time.Duration) {
	t.Lock()
	defer t.Unlock()
	t.acked += bytes
	t.latencies = append(t.latencies, latency)
}

func (t *totals) addRead(bytes int) {
	t.Lock()
	defer t.Unlock()
	t.read += bytes
}

func (t *totals) print(began time.Time) {
	t.Lock()
	line := map[string]any{"acked": t.acked, "read": t.read, "seconds": time.Since(began).Seconds()}
	latencies := t.latencies
	t.latencies = nil
	t.Unlock()
	if len(latencies) > 0 {
		slices.Sort(latencies)
		line["p50_ms"] = latencies[len(latencies)/2].Seconds() * 1000
		line["p99_ms"] = latencies[len(latencies)*99/100].Seconds() * 1000
	}
	check(json.NewEncoder(os.Stdout).Encode(line))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func run(admin *connection) {
	leaders := createTopic(admin)
	var counted totals
	var all []*producer
	for address, partitions := range leaders {
		for range *producers {
			all = append(all, newProducer(dial(address), partitions, int64(len(all))))
		}
		for range *consumers {
			go consume(dial(address), partitions, &counted, false)
		}
	}
	began := time.Now()
	for _, p := range all {
		go p.run(*rate*1e6/float64(len(all)), &counted)
	}
	counted.print(began)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		counted.print(began)
	}
}

func drain(admin *connection) {
	var counted totals
	var running sync.WaitGroup
	leaders, began := must(findLeaders(admin)), time.Now()
	for address, partitions := range leaders {
		running.Go(func() {
			consume(dial(address), partitions, &counted, true)
		})
	}
	running.Wait()
	counted.print(began)
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("light-load: ")
	flag.Parse()
	command := map[string]func(*connection){"ready": awaitBrokers, "run": run, "drain": drain, "delete": deleteTopic}[flag.Arg(0)]
	if command == nil || flag.NArg() != 1 || *bootstrap == "" {
		log.Fatal("give -bootstrap, and then ready, run, drain or delete; -help lists the other flags")
	}
	if min(*partitionCount, *replicas, *records, *recordBytes, *perRequest) < 1 {
		log.Fatal("-partitions, -replicas, -records, -size and -batches must be positive")
	}
	command(dial(*bootstrap))
}
