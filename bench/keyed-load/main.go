// Command keyed-load writes keyed records on a fixed schedule with several franz-go producers, and reads them with one consumer.
// Like the Java client, and unlike librdkafka, franz-go sends the batches of all of a broker's partitions in one request.
//
// The caller controls the run through standard input:
//
//  1. The program prints "ready" when every partition has accepted a record and the consumer has read it.
//  2. The first input line starts the schedule.
//  3. The second line opens the measurement window.
//  4. The end of the input closes the window. The program prints its results as JSON and exits.
//
// With -repeat, it instead runs clients that wait for each operation, as repeat.go describes.
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"math"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	readyTimeout = 90 * time.Second
	flushTimeout = 10 * time.Second
	// A value starts with the time at which its record was due.
	dueBytes = 8
)

type options struct {
	bootstrap, topic                         string
	partitions, rate, producers, recordBytes int
	replicas                                 int
	topicConfigs                             []kmsg.CreateTopicsRequestTopicConfig
	consumeOnly, deleteOnly                  bool
	// These apply only with -repeat.
	repeat, url, body, contentType string
	clients, records, groups       int
	seconds                        float64
	units                          int64
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("keyed-load: ")
	var o options
	flag.StringVar(&o.bootstrap, "bootstrap", "", "brokers, as host:port,...")
	flag.StringVar(&o.topic, "topic", "", "an empty topic, which must exist unless -create-replicas is given")
	flag.IntVar(&o.partitions, "partitions", 0, "the topic's partition count")
	flag.IntVar(&o.rate, "rate", 5000, "records per second, from all producers together")
	flag.IntVar(&o.producers, "producers", 4, "number of producers, each with its own connections")
	flag.IntVar(&o.recordBytes, "record-bytes", 1024, "size of a record's value")
	flag.IntVar(&o.replicas, "create-replicas", 0, "create the topic first, with this replication factor")
	flag.Func("config", "a setting of the created topic, as KEY=VALUE; may be repeated", o.addTopicConfig)
	flag.BoolVar(&o.consumeOnly, "consume-only", false, "count the records of another producer; latencies are then meaningless")
	flag.BoolVar(&o.deleteOnly, "delete", false, "delete the topic and exit")
	flag.StringVar(&o.repeat, "repeat", "", "repeat one of the operations in operations.go")
	flag.IntVar(&o.clients, "clients", 1, "with -repeat: number of clients")
	flag.IntVar(&o.records, "records", 1, "with -repeat: records in an operation")
	flag.IntVar(&o.groups, "groups", 1, "with -repeat: number of groups")
	flag.Float64Var(&o.seconds, "seconds", math.Inf(1), "with -repeat: end after this time")
	flag.Int64Var(&o.units, "units", math.MaxInt64, "with -repeat: end after this many records or other units of work")
	flag.StringVar(&o.url, "url", "", "with -repeat post: the URL")
	flag.StringVar(&o.body, "body", "", "with -repeat post: a file with the request's body")
	flag.StringVar(&o.contentType, "content-type", "", "with -repeat post: its media type")
	flag.Parse()
	if o.bootstrap == "" || o.topic == "" || (o.partitions < 1 && !o.deleteOnly) {
		log.Fatal("-bootstrap, -topic and -partitions are required; see -help")
	}
	if o.rate < 1 || min(o.producers, o.clients, o.records, o.groups) < 1 || o.recordBytes < dueBytes {
		log.Fatalf("-rate and the counts must be positive, and -record-bytes must be at least %d", dueBytes)
	}
	if err := run(o); err != nil {
		log.Fatal(err)
	}
}

func run(o options) error {
	if o.deleteOnly {
		return deleteTopic(o)
	}
	if o.replicas > 0 && o.repeat != "create" {
		if err := createTopic(o); err != nil {
			return fmt.Errorf("cannot create topic %s: %w", o.topic, err)
		}
	}
	if o.repeat != "" {
		return repeat(o)
	}
	consumer := o.connect(kgo.ConsumeTopics(o.topic), kgo.FetchMaxWait(500*time.Millisecond))
	if err := awaitPartitions(o, consumer); err != nil {
		return fmt.Errorf("topic %s is not ready: %w", o.topic, err)
	}
	producers := make([]*kgo.Client, o.producers)
	for i := range producers {
		// The defaults include acks=all, idempotence and Kafka's key hash.
		producers[i] = o.connect(kgo.ProducerLinger(5*time.Millisecond), kgo.MaxBufferedRecords(1<<16))
	}
	fmt.Println("ready")

	input := bufio.NewReader(os.Stdin)
	if _, err := input.ReadString('\n'); err != nil {
		return fmt.Errorf("no input line started the schedule: %w", err)
	}
	started := time.Now()
	acknowledged, consumed := &recorder{started: started}, &recorder{started: started}
	stop := make(chan struct{})
	go consume(consumer, consumed)
	if !o.consumeOnly {
		go produce(o, producers, acknowledged, stop)
	}

	if _, err := input.ReadString('\n'); err != nil {
		return fmt.Errorf("no input line opened the window: %w", err)
	}
	opened := time.Now()
	acknowledged.setOpen(true)
	consumed.setOpen(true)
	if _, err := io.Copy(io.Discard, input); err != nil {
		return err
	}
	acknowledged.setOpen(false)
	consumed.setOpen(false)
	seconds := time.Since(opened).Seconds()
	close(stop)

	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	for _, producer := range producers {
		// A backlog that outlasts the timeout is not an error. The window's rate and latencies already show it.
		_ = producer.Flush(ctx)
	}
	return json.NewEncoder(os.Stdout).Encode(map[string]any{
		"seconds":      seconds,
		"acknowledged": acknowledged.summary(),
		"consumed":     consumed.summary(),
	})
}

func (o options) clientOptions(extra ...kgo.Opt) []kgo.Opt {
	return append(extra,
		kgo.SeedBrokers(strings.Split(o.bootstrap, ",")...),
		kgo.DefaultProduceTopic(o.topic),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		// The default of 5 s would only delay the start when a leader is not ready yet.
		kgo.MetadataMinAge(250*time.Millisecond),
	)
}

func (o options) connect(extra ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(o.clientOptions(extra...)...)
	check(err)
	return client
}

// awaitPartitions writes an empty record to every partition and reads it back. Kafka reports the leaders of a large topic
// before they accept records, and the backlog from that time would distort the window.
func awaitPartitions(o options, consumer *kgo.Client) error {
	ctx, cancel := context.WithTimeout(context.Background(), readyTimeout)
	defer cancel()
	producer := o.connect(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))
	defer producer.Close()
	records := make([]*kgo.Record, o.partitions)
	for i := range records {
		records[i] = &kgo.Record{Partition: int32(i)}
	}
	if err := producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	for read := 0; read < o.partitions; {
		read += consumer.PollFetches(ctx).NumRecords()
		if ctx.Err() != nil {
			return fmt.Errorf("read %d of %d partitions within %v", read, o.partitions, readyTimeout)
		}
	}
	return nil
}

// produce sends each record when it is due, whether or not earlier records are acknowledged (open loop).
func produce(o options, producers []*kgo.Client, acknowledged *recorder, stop <-chan struct{}) {
	filler := make([]byte, o.recordBytes)
	rand.Read(filler)
	onResponse := func(record *kgo.Record, err error) {
		if err != nil {
			acknowledged.fail(err)
			return
		}
		acknowledged.add(dueOf(record))
	}
	for number := 0; ; number++ {
		select {
		case <-stop:
			return
		default:
		}
		due := time.Duration(number) * time.Second / time.Duration(o.rate)
		if wait := due - time.Since(acknowledged.started); wait > 0 {
			// Waking up for every record would take CPU time from the brokers.
			time.Sleep(max(wait, time.Millisecond))
		}
		value := append([]byte(nil), filler...)
		binary.BigEndian.PutUint64(value, uint64(due))
		record := &kgo.Record{Key: binary.BigEndian.AppendUint64(nil, uint64(number)), Value: value}
		producers[number%len(producers)].Produce(context.Background(), record, onResponse)
	}
}

func consume(consumer *kgo.Client, consumed *recorder) {
	for {
		fetches := consumer.PollFetches(context.Background())
		fetches.EachError(func(_ string, _ int32, err error) { consumed.fail(err) })
		fetches.EachRecord(func(record *kgo.Record) {
			if len(record.Value) < dueBytes {
				consumed.fail(fmt.Errorf("partition %d has a foreign record at offset %d", record.Partition, record.Offset))
				return
			}
			consumed.add(dueOf(record))
		})
	}
}

func dueOf(record *kgo.Record) time.Duration {
	return time.Duration(binary.BigEndian.Uint64(record.Value))
}
