package main

import (
	"context"
	"fmt"
	"log"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl/scram"
)

func kafkaGoDialer() *kafka.Dialer {
	dialer := *kafka.DefaultDialer
	if dialer.TLS = encryption(); dialer.TLS != nil {
		dialer.SASLMechanism = must(scram.Mechanism(scram.SHA512, given["user"], given["secret"]))
	}
	return &dialer
}

// kafkaGoProducer asks for acknowledgements, without which it could not tell a lost record.
func kafkaGoProducer(topic string) func(string) {
	dialer := kafkaGoDialer()
	writer := &kafka.Writer{
		Addr:         kafka.TCP(given["bootstrap"]),
		Topic:        topic,
		RequiredAcks: kafka.RequireAll,
		Transport:    &kafka.Transport{TLS: dialer.TLS, SASL: dialer.SASLMechanism},
		ErrorLogger:  log.Default(),
	}
	return func(number string) {
		record := kafka.Message{Key: []byte(number), Value: []byte(number)}
		go func() { delivered(topic, number, writer.WriteMessages(context.Background(), record)) }()
	}
}

func kafkaGoConsume(topic string) error {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: []string{given["bootstrap"]}, GroupID: topic, Topic: topic, Dialer: kafkaGoDialer(), ErrorLogger: log.Default(),
	})
	for {
		record, err := reader.FetchMessage(context.Background())
		if err != nil {
			return err
		}
		fmt.Println("read", topic, string(record.Value))
		// A member must join its group again in the other cluster, and its commits fail until then.
		if err := reader.CommitMessages(context.Background(), record); err != nil {
			log.Println(err)
		}
	}
}
