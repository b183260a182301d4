package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	movingPartitions = 3
	recordInterval   = 50 * time.Millisecond
)

// move is the franz-go program of tests/system/switchover/applications.py. No option helps its clients to find the other cluster.
func move(ctx context.Context, told settings) error {
	mechanism, err := told.mechanism()
	if err != nil {
		return err
	}
	encryption, err := told.encryption()
	if err != nil {
		return err
	}
	start := func(worker string, work func(*kgo.Client) error, done func(), own ...kgo.Opt) {
		common := []kgo.Opt{
			kgo.SeedBrokers(told["bootstrap"]),
			kgo.DialTLSConfig(encryption),
			kgo.SASL(mechanism),
			kgo.DefaultProduceTopic("franz-go-" + worker),
			kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.WithLogger(epochWatcher(worker)),
		}
		go func() {
			defer done()
			client, err := kgo.NewClient(append(common, own...)...)
			if err == nil {
				err = work(client)
			}
			if err != nil {
				fmt.Println("failed", worker, oneLine(err))
			}
		}()
	}
	var stopping atomic.Bool
	var producers sync.WaitGroup
	producers.Add(2)
	start("idempotent", func(client *kgo.Client) error { return produceNumbers(ctx, client, &stopping) }, producers.Done)
	start("transactional", func(client *kgo.Client) error { return transactNumbers(ctx, client, &stopping) }, producers.Done,
		kgo.TransactionalID("franz-go"))
	for protocol, options := range map[string][]kgo.Opt{"classic": nil, "consumer": {kgo.ServerSideBalancer()}} {
		options = append(options, kgo.ConsumerGroup("franz-go-"+protocol), kgo.ConsumeTopics("franz-go-idempotent"), kgo.DisableAutoCommit())
		start(protocol, func(client *kgo.Client) error { return consumeNumbers(ctx, client, protocol) }, func() {}, options...)
	}
	input := bufio.NewReader(os.Stdin)
	if _, err := input.ReadString('\n'); err != nil {
		return err
	}
	stopping.Store(true)
	producers.Wait()
	fmt.Println("flushed")
	_, err = io.Copy(io.Discard, input)
	return err
}

// epochWatcher is a worker's logger. franz-go tells only its logger about metadata with a lower leader epoch.
type epochWatcher string

func (epochWatcher) Level() kgo.LogLevel { return kgo.LogLevelDebug }

func (worker epochWatcher) Log(level kgo.LogLevel, message string, details ...any) {
	if strings.Contains(message, "leader epoch went backwards") && !isLaggingBroker(details) {
		fmt.Println("failed", worker, message, details)
	} else if level <= kgo.LogLevelInfo {
		fmt.Fprintln(os.Stderr, time.Now().Format(time.TimeOnly), worker, message, details)
	}
}

// isLaggingBroker tells a broker that has not seen the last few elections from another cluster, whose epochs differ by 100 or more.
func isLaggingBroker(details []any) bool {
	epochs := map[any]int32{}
	for i := 0; i+1 < len(details); i += 2 {
		epochs[details[i]], _ = details[i+1].(int32)
	}
	behind := epochs["old_leader_epoch"] - epochs["new_leader_epoch"]
	return behind > 0 && behind < 10
}

func numberRecord(number int) *kgo.Record {
	return &kgo.Record{Partition: int32(number % movingPartitions), Value: []byte(strconv.Itoa(number))}
}

func produceNumbers(ctx context.Context, client *kgo.Client, stopping *atomic.Bool) error {
	for number := 0; !stopping.Load(); number++ {
		client.Produce(ctx, numberRecord(number), func(_ *kgo.Record, err error) {
			if err != nil {
				fmt.Println("failed idempotent", oneLine(err))
			} else {
				fmt.Println("acked idempotent", number)
			}
		})
		time.Sleep(recordInterval)
	}
	return client.Flush(ctx)
}

// transactNumbers has a transaction open nearly all the time.
func transactNumbers(ctx context.Context, client *kgo.Client, stopping *atomic.Bool) error {
	for first := 0; !stopping.Load(); first += movingPartitions {
		if err := client.BeginTransaction(); err != nil {
			return err
		}
		results := kgo.AbortingFirstErrPromise(client)
		for number := first; number < first+movingPartitions; number++ {
			client.Produce(ctx, numberRecord(number), results.Promise())
			time.Sleep(2 * recordInterval)
		}
		if err := results.Err(); err != nil {
			return err
		}
		if err := client.EndTransaction(ctx, kgo.TryCommit); err != nil {
			return err
		}
		for number := first; number < first+movingPartitions; number++ {
			fmt.Println("acked transactional", number)
		}
	}
	return nil
}

func consumeNumbers(ctx context.Context, client *kgo.Client, worker string) error {
	for {
		fetches := client.PollFetches(ctx)
		for _, failure := range fetches.Errors() {
			// A member must join its group again in the other cluster.
			if lost := (*kgo.ErrGroupSession)(nil); !errors.As(failure.Err, &lost) {
				return failure.Err
			}
		}
		next := map[int32]int64{}
		for _, record := range fetches.Records() {
			fmt.Println("read", worker, record.Partition, record.Offset, record.LeaderEpoch)
			next[record.Partition] = record.Offset + 1
		}
		if err := client.CommitRecords(ctx, fetches.Records()...); err != nil {
			fmt.Fprintln(os.Stderr, worker, err)
			continue
		}
		for partition, offset := range next {
			fmt.Println("committed", worker, partition, offset)
		}
	}
}
