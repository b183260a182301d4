package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand"
	"net/http"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A step does one operation for one client, and returns its units of work. All clients share the sequence of indexes.
type step func(ctx context.Context, index int) (int, error)

// operations has the function that prepares a client for each value of -repeat.
var operations = map[string]func(o options, client string) step{
	"produce": produceStep, "transact": transactStep, "transform": transformStep, "share": shareStep, "post": postStep,
	"commit": asking(commit), "create": asking(create), "metadata": asking(readMetadata), "list-offsets": asking(listOffsets),
	"describe-groups": asking(describeGroups),
}

func (o options) waitingClient(extra ...kgo.Opt) *kgo.Client {
	return o.connect(append(extra, kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableClientMetrics())...)
}

// writer returns a function that writes -records values of text to each of `width` partitions, and waits for them.
func writer(o options, client *kgo.Client, width int) step {
	values := make([][]byte, 1000)
	for at := range values {
		for len(values[at]) < o.recordBytes {
			values[at] = fmt.Appendf(values[at], "order %d of customer %d; ", rand.Intn(1e7), rand.Intn(5000))
		}
	}
	return func(ctx context.Context, index int) (int, error) {
		records := make([]*kgo.Record, width*o.records)
		for at := range records {
			value := values[(index*len(records)+at)%len(values)][:o.recordBytes]
			records[at] = &kgo.Record{Partition: int32((index + at%width) % o.partitions), Value: value}
		}
		return len(records), client.ProduceSync(ctx, records...).FirstErr()
	}
}

func produceStep(o options, _ string) step {
	return writer(o, o.waitingClient(), 1)
}

// transactStep writes to every partition in each transaction.
func transactStep(o options, name string) step {
	client := o.waitingClient(kgo.TransactionalID(name))
	write := writer(o, client, o.partitions)
	return func(ctx context.Context, index int) (int, error) {
		if err := client.BeginTransaction(); err != nil {
			return 0, err
		}
		_, err := write(ctx, index)
		return 1, errors.Join(err, client.EndTransaction(ctx, err == nil))
	}
}

// transformStep reads -records, and writes them to the topic's end in a transaction that also commits their offsets.
func transformStep(o options, name string) step {
	session, err := kgo.NewGroupTransactSession(o.clientOptions(kgo.ProducerLinger(0), kgo.TransactionalID(name), kgo.ConsumerGroup(name),
		kgo.ConsumeTopics(o.topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ServerSideBalancer(), kgo.DisableClientMetrics())...)
	check(err)
	return func(ctx context.Context, _ int) (int, error) {
		fetches := session.PollRecords(ctx, o.records)
		if err := errors.Join(fetches.Err(), session.Begin()); err != nil {
			return 0, err
		}
		fetches.EachRecord(func(read *kgo.Record) { session.Produce(ctx, &kgo.Record{Value: read.Value}, nil) })
		isCommitted, err := session.End(ctx, kgo.TryCommit)
		if err == nil && !isCommitted {
			err = errors.New("a transaction was aborted")
		}
		return 1, err
	}
}

// shareStep accepts one fetch of at most -records. Each process has a new share group, which starts at the beginning.
func shareStep(o options, _ string) step {
	group := fmt.Sprint("share-", os.Getpid())
	earliest := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: "share.auto.offset.reset", Value: new("earliest")}
	request := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{earliest},
	}}}
	response, err := request.RequestWith(context.Background(), o.connect())
	check(err)
	check(kerr.ErrorForCode(response.Resources[0].ErrorCode))
	client := o.waitingClient(kgo.ShareGroup(group), kgo.ConsumeTopics(o.topic), kgo.ShareMaxRecords(int32(o.records)))
	return func(ctx context.Context, _ int) (int, error) {
		fetches := client.PollFetches(ctx)
		fetches.EachRecord(func(record *kgo.Record) { record.Ack(kgo.AckAccept) })
		return fetches.NumRecords(), fetches.Err()
	}
}

// postStep sends the file -body, which has -records, to -url.
func postStep(o options, _ string) step {
	body, err := os.ReadFile(o.body)
	check(err)
	client := http.Client{Transport: &http.Transport{}, Timeout: readyTimeout}
	return func(context.Context, int) (int, error) {
		response, err := client.Post(o.url, o.contentType, bytes.NewReader(body))
		if err != nil {
			return 0, err
		}
		defer response.Body.Close()
		answer, err := io.ReadAll(response.Body)
		if err == nil && response.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s: %.300s", response.Status, answer)
		}
		return o.records, err
	}
}

// asking makes a step of a function that sends one request, and returns the error codes of its response.
func asking(ask func(ctx context.Context, o options, client *kgo.Client, index int) ([]int16, error)) func(options, string) step {
	return func(o options, _ string) step {
		client := o.waitingClient()
		return func(ctx context.Context, index int) (int, error) {
			codes, err := ask(ctx, o, client, index)
			for _, code := range codes {
				if err == nil {
					err = kerr.ErrorForCode(code)
				}
			}
			return 1, err
		}
	}
}

func groupName(index int) string {
	return fmt.Sprint("group-", index)
}

// commit stores an offset of every partition, for each of -groups in turn.
func commit(ctx context.Context, o options, client *kgo.Client, index int) (codes []int16, err error) {
	topic := kmsg.OffsetCommitRequestTopic{Topic: o.topic}
	for partition := range int32(o.partitions) {
		topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: partition, LeaderEpoch: -1})
	}
	request := kmsg.OffsetCommitRequest{Group: groupName(index % o.groups), Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{topic}}
	response, err := request.RequestWith(ctx, client)
	if err == nil {
		codes = append(codes, response.Topics[0].Partitions[0].ErrorCode)
	}
	return codes, err
}

func create(ctx context.Context, o options, client *kgo.Client, index int) ([]int16, error) {
	o.topic = fmt.Sprint(o.topic, "-", index)
	return nil, requestTopic(ctx, o, client)
}

func readMetadata(ctx context.Context, _ options, client *kgo.Client, _ int) ([]int16, error) {
	_, err := new(kmsg.MetadataRequest).RequestWith(ctx, client)
	return nil, err
}

// listOffsets looks up a time an hour ago in every partition.
func listOffsets(ctx context.Context, o options, client *kgo.Client, _ int) (codes []int16, err error) {
	topic := kmsg.ListOffsetsRequestTopic{Topic: o.topic}
	for partition := range int32(o.partitions) {
		topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{
			Partition: partition, CurrentLeaderEpoch: -1, Timestamp: time.Now().Add(-time.Hour).UnixMilli(),
		})
	}
	request := kmsg.NewListOffsetsRequest()
	request.Topics = []kmsg.ListOffsetsRequestTopic{topic}
	response, err := request.RequestWith(ctx, client)
	if err == nil {
		for _, partition := range response.Topics[0].Partitions {
			codes = append(codes, partition.ErrorCode)
		}
	}
	return codes, err
}

func describeGroups(ctx context.Context, o options, client *kgo.Client, _ int) (codes []int16, err error) {
	var request kmsg.DescribeGroupsRequest
	for index := range o.groups {
		request.Groups = append(request.Groups, groupName(index))
	}
	response, err := request.RequestWith(ctx, client)
	if err == nil {
		for _, group := range response.Groups {
			codes = append(codes, group.ErrorCode)
		}
	}
	return codes, err
}
