package main

import (
	"log"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// consume reads one leader's partitions from their start, with a fetch session and the Java consumer's default sizes.
func consume(leader *connection, partitions []int32, counted *totals, stopsAtEnd bool) {
	request := &kmsg.FetchRequest{
		Version: 11, ReplicaID: -1, MaxWaitMillis: 500, MinBytes: 1, MaxBytes: 50 << 20, Topics: []kmsg.FetchRequestTopic{{Topic: *topic}},
	}
	fetchFrom := func(partition int32, offset int64) {
		request.Topics[0].Partitions = append(request.Topics[0].Partitions, kmsg.FetchRequestTopicPartition{
			Partition: partition, FetchOffset: offset, CurrentLeaderEpoch: -1, LogStartOffset: -1, PartitionMaxBytes: 1 << 20,
		})
	}
	unfinished := map[int32]bool{}
	for _, partition := range partitions {
		fetchFrom(partition, 0)
		unfinished[partition] = true
	}
	for len(unfinished) > 0 {
		response := leader.call(request).(*kmsg.FetchResponse)
		check(responseError("Fetch", response.ErrorCode))
		if response.SessionID == 0 {
			log.Fatal("the broker created no fetch session")
		}
		request.SessionID, request.SessionEpoch, request.Topics[0].Partitions = response.SessionID, request.SessionEpoch+1, nil
		for _, t := range response.Topics {
			for _, p := range t.Partitions {
				check(responseError("Fetch", p.ErrorCode))
				size, nextOffset := wholeBatches(p.RecordBatches)
				if size > 0 {
					counted.addRead(size)
					fetchFrom(p.Partition, nextOffset)
				}
				if stopsAtEnd && nextOffset >= p.HighWatermark {
					delete(unfinished, p.Partition)
				}
			}
		}
	}
}
