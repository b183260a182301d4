package main

import (
	"context"
	"fmt"
	"log"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

// scramLogin is the SCRAM client that sarama leaves to the application.
type scramLogin struct{ *scram.ClientConversation }

func (login *scramLogin) Begin(user, password, authorizationID string) error {
	login.ClientConversation = must(scram.SHA512.NewClient(user, password, authorizationID)).NewConversation()
	return nil
}

func saramaConfig() *sarama.Config {
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	if encrypted := encryption(); encrypted != nil {
		config.Net.TLS.Enable, config.Net.TLS.Config = true, encrypted
		login := &config.Net.SASL
		login.Enable, login.Mechanism, login.User, login.Password = true, sarama.SASLTypeSCRAMSHA512, given["user"], given["secret"]
		login.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &scramLogin{} }
	}
	return config
}

func init() {
	sarama.Logger = log.Default()
}

func saramaProducer(topic string) func(string) {
	producer := must(sarama.NewAsyncProducer([]string{given["bootstrap"]}, saramaConfig()))
	go func() {
		for {
			select {
			case record := <-producer.Successes():
				delivered(topic, record.Metadata.(string), nil)
			case failure := <-producer.Errors():
				delivered(topic, "", failure)
			}
		}
	}()
	return func(number string) {
		text := sarama.StringEncoder(number)
		producer.Input() <- &sarama.ProducerMessage{Topic: topic, Key: text, Value: text, Metadata: number}
	}
}

type saramaPrinter struct{}

func (saramaPrinter) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaPrinter) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (saramaPrinter) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for record := range claim.Messages() {
		fmt.Println("read", record.Topic, string(record.Value))
		session.MarkMessage(record, "")
	}
	return nil
}

func saramaConsume(topic string) error {
	group := must(sarama.NewConsumerGroup([]string{given["bootstrap"]}, topic, saramaConfig()))
	for {
		// It returns without an error at each rebalance.
		if err := group.Consume(context.Background(), []string{topic}, saramaPrinter{}); err != nil {
			return err
		}
	}
}
