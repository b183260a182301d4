// Produces a record, and consumes it in a group.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	servers := cmp.Or(os.Getenv("OTTLA_BOOTSTRAP_SERVER"), "localhost:9092")
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(servers, ",")...),
		kgo.AllowAutoTopicCreation(),
		kgo.ConsumerGroup("go-example"),
		kgo.ConsumeTopics("go-greetings"),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	ctx := context.Background()
	greeting := &kgo.Record{Topic: "go-greetings", Value: []byte("hello from Go")}
	if err := client.ProduceSync(ctx, greeting).FirstErr(); err != nil {
		log.Fatal(err)
	}

	fetches := client.PollFetches(ctx)
	if err := fetches.Err(); err != nil {
		log.Fatal(err)
	}
	fetches.EachRecord(func(record *kgo.Record) { fmt.Println(string(record.Value)) })
	if err := client.CommitUncommittedOffsets(ctx); err != nil {
		log.Fatal(err)
	}
}
