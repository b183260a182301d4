package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func franzClient(options ...kgo.Opt) *kgo.Client {
	if config := encryption(); config != nil {
		login := scram.Auth{User: given["user"], Pass: given["secret"]}
		options = append(options, kgo.DialTLSConfig(config), kgo.SASL(login.AsSha512Mechanism()))
	}
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(given["bootstrap"]))...))
}

func franzProducer(topic string) func(string) {
	client := franzClient(kgo.DefaultProduceTopic(topic))
	return func(number string) {
		client.Produce(context.Background(), kgo.KeyStringRecord(number, number), func(_ *kgo.Record, err error) {
			delivered(topic, number, err)
		})
	}
}

func franzConsume(topic string) error {
	client := franzClient(kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic))
	for {
		fetches := client.PollFetches(context.Background())
		for _, failure := range fetches.Errors() {
			// A member must join its group again in the other cluster.
			if _, isLost := errors.AsType[*kgo.ErrGroupSession](failure.Err); !isLost {
				return failure.Err
			}
		}
		fetches.EachRecord(func(record *kgo.Record) { fmt.Println("read", topic, string(record.Value)) })
	}
}
